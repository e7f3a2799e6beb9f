// Runs the guide for shared texts in Chromium.
import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { buildSync } from 'esbuild'
import { blockOf, guide, newFolder, openBrowser, textOf } from './support.js'

const page = guide('texts.md')

const CODEMIRROR = `${blockOf(page, 'js', 2)}${blockOf(page, 'js', 3)}
import { connect } from 'conflux/users'
globalThis.client = connect()
globalThis.editor = openEditor(client, 'doc/1', document.body)
const [list, preview] = ['nav', 'pre'].map((name) => document.body.appendChild(document.createElement(name)))
showVersions(client.room('doc/1'), editor.provider, list, preview)`

const LEXICAL = `${blockOf(page, 'jsx')}
import { ContentEditable } from '@lexical/react/LexicalContentEditable'
import { RichTextPlugin } from '@lexical/react/LexicalRichTextPlugin'
import { connect } from 'conflux/users'
import { StrictMode } from 'react'
import { createRoot } from 'react-dom/client'
globalThis.client = connect(undefined, { onError: reportError })
const root = createRoot(document.body.appendChild(document.createElement('div')))
globalThis.show = (room) => root.render(
  <StrictMode>
    <Shared client={client} room={room} config={{ namespace: 'test', onError: reportError }}>
      <RichTextPlugin contentEditable={<ContentEditable className={room.replace('/', '-')} />} />
    </Shared>
  </StrictMode>
)`

const codeOf = (one) => one.evaluate(() => editor.view.state.doc.toString())

async function type(one, room, text) {
  await one.evaluate((name) => show(name), room)
  await one.locator(`.${room.replace('/', '-')}`).click()
  await one.keyboard.type(text, { delay: 20 })
}

/** Serves the guide's container with a page, and opens that page for two users. */
async function openPages(t, contents) {
  const folder = newFolder(t)
  const project = path.join(import.meta.dirname, '..')
  const stdin = { contents, resolveDir: project, loader: 'jsx' }
  folder.write({
    'package.json': { type: 'module' },
    'app.js': blockOf(page, 'js'),
    'server.js': blockOf(page, 'js', 1),
    'www/index.html':
      '<!doctype html><meta charset="utf-8"><body><script type="module" src="/main.js"></script>',
    'www/main.js': buildSync({ stdin, bundle: true, format: 'esm', jsx: 'automatic', write: false })
      .outputFiles[0].text,
  })
  folder.run(`ln -s ${project}/node_modules node_modules`)
  const port = await freePort(3)
  const site = `http://127.0.0.1:${port}`
  await folder
    .start(`conflux dev app.js --server server.js --users 127.0.0.1:${port} --www www --devtools off`)
    .ready(`${site}/readyz`)

  const { open, errors } = await openBrowser(t)
  const [anna, ben] = [await open(site), await open(site)]
  const share = async (other, right, room = 'doc/1') => {
    const user = await other.evaluate(() => client.ready().then(() => client.caller))
    await anna.evaluate((name, ...args) => client.room(name).perform('share', args), room, user, right)
  }
  await share(anna, 'write')
  await share(ben, 'write')
  return { anna, ben, share, errors }
}

test('two pages edit one text in Lexical, and one of them changes its room', async (t) => {
  const { anna, ben, share, errors } = await openPages(t, LEXICAL)
  await share(anna, 'write', 'doc/2')
  await ben.evaluate(() => show('doc/1'))
  await type(anna, 'doc/1', 'one')
  await type(anna, 'doc/2', 'other')
  await until(async () => (await textOf(ben, '.doc-1')) === 'one')
  await type(ben, 'doc/1', ' two')
  await anna.evaluate(() => show('doc/1'))
  await until(async () => (await textOf(anna, '.doc-1')) === 'one two')
  await anna.evaluate(() => show('doc/2'))
  await until(async () => (await textOf(anna, '.doc-2')) === 'other')
  assert.deepEqual(errors, [])
})

test('two pages edit one text in CodeMirror, with cursors and versions, until one is removed', async (t) => {
  const { anna, ben, share, errors } = await openPages(t, CODEMIRROR)
  for (const one of [anna, ben]) await until(async () => (await codeOf(one)) === '// Write here.\n')
  await anna.locator('::-p-text(Save a version)').click()
  await ben.waitForSelector('nav button')
  await anna.evaluate(() => {
    const text = editor.provider.doc.getText('code')
    text.insert(0, 'one\r\ntwo\r\n')
    editor.view.dispatch({ changes: { from: editor.view.state.doc.length, insert: '!' } })
  })
  await until(async () => (await codeOf(ben)) === 'one\r\ntwo\r\n// Write here.\n!')
  await ben.click('nav button')
  await until(async () => (await textOf(ben, 'pre')) === '// Write here.\n')
  await ben.locator('::-p-text(Restore)').click()
  await until(async () => (await codeOf(anna)) === '// Write here.\n')
  await anna.evaluate(() => editor.view.dispatch({ changes: { from: 0, to: editor.view.state.doc.length } }))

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
