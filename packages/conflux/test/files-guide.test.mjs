// Runs the server file and the page of docs/guide/files.md in Chromium.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'
import { launchBrowser } from './devtools.mjs'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const guide = manualPage('guide/files.md')

const CONTAINER = `
export const initialState = {}
export const internalMutations = { addFile({ state }, id, file) { state[id] = file } }
export const views = { file: ({ state, caller, reject }, id) => (state[id]?.owner === caller ? state[id] : reject('not yours')) }`

const PAGE = `
import { connect } from 'conflux/users'
import { UsersProvider, useLink } from 'conflux/users/react'
import { createRoot } from 'react-dom/client'
${blockOf(guide, 'jsx')}
function Problem({ path }) {
  const { error } = useLink(path)
  return error && <p>{error.code}: {error.message}</p>
}
const client = connect()
const root = createRoot(document.querySelector('main'))
Object.assign(globalThis, {
  upload: async (body) => (await (await client.fetch('/api/upload/', { method: 'POST', body })).json()).id,
  showPhoto: (id) => root.render(<UsersProvider client={client}><Photo id={id} /></UsersProvider>),
  showProblem: (path) => root.render(<UsersProvider client={client}><Problem key={path} path={path} /></UsersProvider>),
  async load(image, id) { ${blockOf(guide, 'js', 1)} },
})`

const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"><script>document.documentElement.id = 'ran'</script></svg>`

/** Returns a WAV file with 8,000 silent samples in each second. */
function silence(seconds) {
  const file = Buffer.alloc(44 + 8000 * seconds, 128)
  file.write('RIFF....WAVEfmt ')
  file.writeUInt32LE(file.length - 8, 4)
  file.write('10000000 0100 0100 401f0000 401f0000 0100 0800'.replaceAll(' ', ''), 16, 'hex')
  file.write('data', 36)
  file.writeUInt32LE(file.length - 44, 40)
  return file
}

test('a page shows and seeks in private files, which another user cannot get', async (t) => {
  const { outputFiles } = buildSync({
    stdin: { contents: PAGE, loader: 'jsx', resolveDir: fileURLToPath(new URL('.', import.meta.url)) },
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    write: false,
  })
  const programs = new Programs(t, {
    'app.js': CONTAINER,
    'server.js': blockOf(guide, 'js'),
    'www/index.html': '<!doctype html><main></main><script type="module" src="page.js"></script>',
    'www/page.js': outputFiles[0].text,
    'www/sound.wav': silence(1200),
  })
  programs.link('conflux')
  const env = { ...BY_NODE, LINK_SECRET: 's'.repeat(32) }
  const { users } = await programs.node(['--guests', '--server', 'server.js', '--www', 'www'], env)
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const [owner, stranger] = [await browser.newPage(), await (await browser.createBrowserContext()).newPage()]
  for (const page of [owner, stranger]) await page.goto(users)

  const id = await owner.evaluate(
    (text) => globalThis.upload(new Blob([text], { type: 'image/svg+xml' })),
    SVG,
  )
  await owner.evaluate((photo) => globalThis.showPhoto(photo), id)
  await programs.until(() => owner.evaluate(() => document.querySelector('img')?.naturalWidth === 7))

  const played = await owner.evaluate(async () => {
    const sound = await (await fetch('/sound.wav')).arrayBuffer()
    const video = document.createElement('video')
    const next = (event) =>
      new Promise((resolve, reject) => {
        video.addEventListener(event, resolve)
        video.addEventListener('error', () => reject(new Error(video.error.message)))
      })
    const loaded = next('loadedmetadata')
    await globalThis.load(video, await globalThis.upload(new Blob([sound], { type: 'video/x-wav' })))
    await loaded
    video.currentTime = 1100
    await next('seeked')
    return [video.duration, video.seekable.end(0), video.currentTime]
  })
  assert.deepEqual(played, [1200, 1200, 1100])

  for (const [path, problem] of [
    [`/api/files/${id}`, /^rejected: not yours$/],
    ['/index.html', /^failed: .* has not returned a link/],
  ]) {
    await stranger.evaluate((route) => globalThis.showProblem(route), path)
    await programs.until(async () => problem.test(await stranger.evaluate(() => document.body.textContent)))
  }

  // The link needs no user, and the script in the image does not run.
  await stranger.goto(await owner.evaluate(() => document.querySelector('img').src))
  const shown = await stranger.evaluate(() => [document.documentElement.tagName, document.documentElement.id])
  assert.deepEqual(shown, ['svg', ''])
})
