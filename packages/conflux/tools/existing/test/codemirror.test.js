// Runs the guide for shared texts in Chromium.
import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { buildSync } from 'esbuild'
import { blockOf, guide, newFolder, openBrowser, textOf } from './support.js'

const MAIN = `import { connect } from 'conflux/users'
globalThis.client = connect()
globalThis.editor = openEditor(client, 'doc/1', document.body)`

const codeOf = (one) => one.evaluate(() => editor.view.state.doc.toString())

test('two pages edit one text with cursors, until one is removed', async (t) => {
  const page = guide('texts.md')
  const folder = newFolder(t)
  const project = path.join(import.meta.dirname, '..')
  const stdin = { contents: blockOf(page, 'js', 2) + MAIN, resolveDir: project }
  folder.write({
    'package.json': { type: 'module' },
    'app.js': blockOf(page, 'js'),
    'server.js': blockOf(page, 'js', 1),
    'www/index.html':
      '<!doctype html><meta charset="utf-8"><body><script type="module" src="/main.js"></script>',
    'www/main.js': buildSync({ stdin, bundle: true, format: 'esm', write: false }).outputFiles[0].text,
  })
  folder.run(`ln -s ${project}/node_modules node_modules`)
  const port = await freePort(3)
  const site = `http://127.0.0.1:${port}`
  await folder
    .start(`conflux dev app.js --server server.js --users 127.0.0.1:${port} --www www --devtools off`)
    .ready(`${site}/readyz`)

  const { open, errors } = await openBrowser(t)
  const [anna, ben] = [await open(site), await open(site)]
  const share = async (other, right) => {
    const user = await other.evaluate(() => client.ready().then(() => client.caller))
    await anna.evaluate((...args) => client.room('doc/1').perform('share', args), user, right)
  }
  await share(anna, 'write')
  await share(ben, 'write')
  await ben.evaluate(() => editor.provider.awareness.setLocalStateField('user', { name: 'Ben' }))

  await anna.type('.cm-content', 'let größe = "😀"')
  await until(async () => (await codeOf(ben)) === 'let größe = "😀"')
  await Promise.all([anna.keyboard.type(' // mine'), ben.type('.cm-content', '/* his */')])
  await until(
    async () =>
      (await codeOf(anna)) === (await codeOf(ben)) &&
      /mine/.test(await codeOf(ben)) &&
      /his/.test(await codeOf(anna)),
  )
  await until(async () => (await textOf(anna, '.cm-ySelectionInfo')) === 'Ben')

  await anna.evaluate(() =>
    editor.view.dispatch({ changes: { from: 0, insert: 'a long line\n'.repeat(50_000) } }),
  )
  await until(async () => (await codeOf(ben)).length > 600_000)
  await share(ben, null)
  await until(() => ben.evaluate(() => editor.provider.status() === 'refused'))
  await anna.keyboard.type('secret')
  await until(() => anna.evaluate(() => editor.provider.isSaved()))
  await anna.reload()
  await until(async () => (await codeOf(anna)).includes('secret'))
  assert.deepEqual([(await codeOf(ben)).includes('secret'), errors], [false, []])
})
