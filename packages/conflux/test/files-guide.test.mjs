// Runs the uploads of docs/guide/server.md and the page of docs/guide/files.md in a browser.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'
import { ENGINES, startBrowser } from './browsers/engines.mjs'
import { networkTo } from './browsers/network.mjs'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const uploads = manualPage('guide/server.md').split('## Uploads\n')[1]

const PAGE = `
import { connect } from 'conflux/users'
import { UsersProvider, useLink } from 'conflux/users/react'
import { createRoot } from 'react-dom/client'
${blockOf(uploads, 'jsx')}
function Problem({ path }) {
  const { error, value } = useLink(path)
  return error ? <p>{error.code}: {error.message}</p> : value
}
const client = connect()
const root = createRoot(document.querySelector('main'))
Object.assign(globalThis, {
  client,
  upload: async (body) => (await (await client.fetch('/api/upload/', { method: 'POST', body })).json()).id,
  showPhoto: (id) => root.render(<UsersProvider client={client}><Photo id={id} /></UsersProvider>),
  showProblem: (path) => root.render(<UsersProvider client={client}><Problem key={path} path={path} /></UsersProvider>),
  async load(image, id) { ${blockOf(manualPage('guide/files.md'), 'js')} },
})`

const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"><script>parent.postMessage('ran', '*')</script></svg>`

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

async function serveGuide(t) {
  const { outputFiles } = buildSync({
    stdin: { contents: PAGE, loader: 'jsx', resolveDir: fileURLToPath(new URL('.', import.meta.url)) },
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    write: false,
  })
  const programs = new Programs(t, {
    'app.js': blockOf(uploads, 'js'),
    'server.js': blockOf(uploads, 'js', 1),
    'www/index.html': '<!doctype html><main></main><script type="module" src="page.js"></script>',
    'www/page.js': outputFiles[0].text,
    'www/sound.wav': silence(1200),
  })
  programs.link('conflux')
  const env = { ...BY_NODE, LINK_SECRET: 's'.repeat(32) }
  const { users } = await programs.node(['--guests', '--server', 'server.js', '--www', 'www'], env)
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  return { programs, network: await networkTo(programs, users) }
}

const uploadImage = (tab) =>
  tab.run((text) => globalThis.upload(new Blob([text], { type: 'image/svg+xml' })), SVG)

/** Uploads the sound with a type that has parameters, as that of a recorded video has. */
const uploadSound = (tab) =>
  tab.run(async () => {
    const sound = await (await fetch('/sound.wav')).arrayBuffer()
    return globalThis.upload(new Blob([sound], { type: 'video/x-wav;codecs=1' }))
  })

for (const engine of ENGINES) {
  test(`a page shows and seeks in private files, which another user cannot get, in ${engine}`, async (t) => {
    const { network } = await serveGuide(t)
    const owner = await (await startBrowser(t, engine)).open(network.site)
    const id = await uploadImage(owner)
    await owner.run((photo) => globalThis.showPhoto(photo), id)
    await owner.until(() => document.querySelector('img')?.naturalWidth === 7)
    const link = await owner.run(() => document.querySelector('img').src)

    const played = await owner.run(
      async (sound) => {
        const video = document.createElement('video')
        const next = (event) =>
          new Promise((resolve, reject) => {
            video.addEventListener(event, resolve)
            video.addEventListener('error', () => reject(new Error(video.error.message)))
          })
        const loaded = next('loadedmetadata')
        await globalThis.load(video, sound)
        await loaded
        video.currentTime = 1100
        await next('seeked')
        return [video.duration, video.currentTime].map(Math.round)
      },
      await uploadSound(owner),
    )
    assert.deepEqual(played, [1200, 1100])

    network.cut()
    await owner.run((route) => globalThis.showProblem(route), `/api/files/${id}`)
    await owner.shows('unreachable: ')
    network.isUp = true
    await owner.shows(`/api/links/${id}`)

    // The page on another host name has another guest.
    await owner.goto(network.site.replace('127.0.0.1', 'localhost'))
    for (const [route, problem] of [
      [`/api/files/${id}`, 'rejected: not yours'],
      ['/index.html', 'failed: /index.html has not returned a link'],
    ]) {
      await owner.run((one) => globalThis.showProblem(one), route)
      await owner.shows(problem)
    }

    // The link needs no user, and the script in the image does not run.
    assert.equal(await (await fetch(link)).text(), SVG)
    await owner.run(async (url) => {
      const frame = Object.assign(document.createElement('iframe'), { src: url })
      addEventListener('message', () => (globalThis.hasRun = true))
      await new Promise((resolve) => document.body.appendChild(frame).addEventListener('load', resolve))
      await fetch('/readyz')
    }, link)
    assert.equal(await owner.run(() => globalThis.hasRun ?? false), false)
  })
}

test('Chromium caches a video, and continues a download', async (t) => {
  const { programs, network } = await serveGuide(t)
  const profile = path.join(programs.directory, 'profile')
  const browser = await startBrowser(t, 'chromium', { profile })
  const tab = await browser.open(network.site)
  const linkOf = (id) =>
    tab.run(async (one) => (await globalThis.client.fetch(`/api/files/${one}`)).text(), id)
  const { length } = silence(1200)

  const video = await linkOf(await uploadSound(tab))
  async function bytesOfVisit() {
    await tab.reload()
    const before = network.bytes
    await tab.run(
      (src) => void (globalThis.video = Object.assign(document.createElement('video'), { src })),
      video,
    )
    await tab.until(() => globalThis.video.readyState === HTMLMediaElement.HAVE_ENOUGH_DATA)
    // The element loads only the start of a long file.
    await tab.run(
      async (src) => void (await (await fetch(src, { headers: { range: 'bytes=0-' } })).blob()),
      video,
    )
    return network.bytes - before
  }
  assert.ok((await bytesOfVisit()) >= length)
  assert.ok((await bytesOfVisit()) < length / 10)

  const download = await linkOf(await uploadSound(tab))
  network.connectionBytesMax = length / 3
  await tab.run(
    (href) => Object.assign(document.createElement('a'), { href, download: 'a.wav' }).click(),
    download,
  )
  const saved = path.join(profile, 'downloads/a.wav')
  await programs.until(() => fs.existsSync(saved) && fs.statSync(saved).size === length)
  await browser.close()
})
