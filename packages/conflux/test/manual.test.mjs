// Tests the copy of the manual that `npm run build` puts into the package.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { filesIn, read, unlinked, withLinks } from '../scripts/markdown.js'

const PACKAGE = path.join(import.meta.dirname, '..')

/** Returns the paths that `npm pack` includes. It packs a copy without the binaries, which take long to compress. */
function packedFiles(t) {
  const copy = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-manual-'))
  t.after(() => fs.rmSync(copy, { recursive: true }))
  fs.cpSync(PACKAGE, copy, {
    recursive: true,
    filter: (file) => !['native', 'node_modules', 'test', 'tools'].includes(path.relative(PACKAGE, file)),
  })
  const [{ files }] = JSON.parse(
    execFileSync('npm', ['pack', '--dry-run', '--json'], { cwd: copy, encoding: 'utf8' }),
  )
  return new Set(files.map((file) => file.path))
}

test('the package has the manual, and each file that it names', (t) => {
  const packed = packedFiles(t)
  const missing = filesIn('docs').filter((file) => !file.startsWith('docs/internals/') && !packed.has(file))
  const expect = (from, file) => packed.has(file) || missing.push(`${file}, named in ${from}`)
  for (const page of [...packed].filter((file) => file.endsWith('.md'))) {
    withLinks(page, read(`packages/conflux/${page}`), ({ file }) => String(expect(page, file)))
  }
  const others = ['README.md', ...[...packed].filter((file) => /\.d\.m?ts$/.test(file))].map(
    (file) => `packages/conflux/${file}`,
  )
  for (const file of [
    ...others,
    ...filesIn('crates/commands/templates').filter((name) => name.endsWith('.md')),
  ]) {
    for (const [, page] of read(file).matchAll(
      /`(?:node_modules\/conflux\/)?(?:docs\/)?((?:guide|operating|reference)\/[\w-]+\.md|errors\.md|index\.md|tutorial\.md)`/g,
    )) {
      expect(file, `docs/${page}`)
    }
  }
  assert.deepEqual(missing, [])
})

test('the package has a reference page for each entry point', () => {
  const { exports } = JSON.parse(read('packages/conflux/package.json'))
  const entryPoints = Object.keys(exports)
    .filter((name) => name !== './package.json')
    .map((name) => path.posix.join('conflux', name))
  const overview = 'packages/conflux/docs/reference/javascript-api.md'
  const linked = new Map()
  withLinks(overview, read(overview), ({ text, file }) => String(linked.set(text, file)))

  for (const name of entryPoints) {
    const page = linked.get(`\`${name}\``)
    assert.equal(page, `packages/conflux/docs/reference/api/${name.replaceAll('/', '-')}.md`)
    const [title] = read(page).split('\n')
    assert.equal(title, `# ${name}`)
  }
  const typeFiles = [...linked.values()].filter((file) => /\.d\.m?ts$/.test(file))
  assert.deepEqual(typeFiles, [])
})

test('a link to a file outside the package becomes its path', () => {
  const page =
    'See [the game](../../examples/cards/README.md#rules), [`app.ts`](../../examples/cards/app.ts) and [Raft](https://raft.github.io).'
  const expected =
    'See the game (`examples/cards/README.md`), `examples/cards/app.ts` and [Raft](https://raft.github.io).'
  assert.equal(withLinks('docs/guide/rooms.md', page, unlinked), expected)
})

test('code that looks like a link stays unchanged', () => {
  const page = '`methods[name](args)`\n\n```js\nmethods[name](args) // <!-- ` -->\n```\n'
  assert.equal(withLinks('docs/index.md', page, unlinked), page)
})
