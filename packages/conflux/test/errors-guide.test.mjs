// Checks that the product still has each code and message that docs/errors.md explains.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))

const FOLDERS = [
  ...['commands', 'conflux', 'core', 'http', 'script'].map((name) => `crates/${name}/src`),
  ...['browser', 'deploy', 'lib'].map((name) => `packages/conflux/${name}`),
]

/** Removes a file's comments and Rust's unit tests, and joins the strings that continue on the next line. */
const codeOf = (text) =>
  text
    .split(/^#\[cfg\(test\)\]\nmod \w+ \{/m)[0]
    .replace(/^\s*(\/\/|\/?\*).*$/gm, '')
    .replace(/\\\n\s*|['`]\n\s*\+ ['`]/g, '')

const sources = FOLDERS.flatMap((folder) =>
  fs
    .readdirSync(path.join(ROOT, folder), { recursive: true })
    .filter((name) => /\.(rs|m?js)$/.test(name) && !name.includes('tests'))
    .map((name) => codeOf(fs.readFileSync(path.join(ROOT, folder, name), 'utf8'))),
)

/** Returns whether a source has a code as a string or a key, or has all the fixed parts of a message. */
function has(source, quoted) {
  if (/^\w+$/.test(quoted)) return source.includes(`'${quoted}'`) || source.includes(` ${quoted}: `)
  return quoted.split('...').every((part) => source.includes(part.trim()))
}

test('the sources have each code and message in the first column of a table', () => {
  const page = fs.readFileSync(path.join(ROOT, 'docs/errors.md'), 'utf8')
  const quoted = [...page.matchAll(/^\| (`.*?`) \|/gm)].flatMap(([, cell]) => cell.slice(1, -1).split('`, `'))
  assert.ok(quoted.length > 50, `only ${quoted.length} errors were found in the page`)
  assert.deepEqual(
    quoted.filter((text) => !sources.some((source) => has(source, text))),
    [],
  )
})
