// A device uses the issue tracker while that is deployed twice. CONFLUX_TRACKER names an installed copy of it, which this test edits.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { until } from 'conflux/testing'
import { ENGINES, startBrowser } from './engines.mjs'

const TRACKER = process.env.CONFLUX_TRACKER ?? assert.fail('run `cargo xtask full --only browsers`')
const { createCluster } = await import(pathToFileURL(path.join(TRACKER, 'test/cluster.js')))
const { createLink } = await import(pathToFileURL(path.join(TRACKER, 'test/link.js')))

const WEB = 'project/acme/WEB'
const PHOTO = fs.readFileSync(path.join(TRACKER, 'screenshot.png'))

/** Each deploy is a list of a file, a text in it, and the replacement of all its occurrences. */
const NEW_PAGE = [['src/Issue.tsx', '<h2>Comments</h2>', '<h2>Discussion</h2>']]
const NEW_FIELD = [
  [
    'kinds/project.ts',
    'return requireIssue(viewer, id)',
    'return { ...requireIssue(viewer, id), key: `#${id}` }',
  ],
  ['src/Issue.tsx', '{project}-{id}', '{project}-{id} {issue.value?.key.replace("#", "number ")}'],
]
const RENAMED_FIELD = [
  ['kinds/project.ts', 'user: string; text: string', 'user: string; words: string'],
  ['kinds/project.ts', 'text: words, time', 'words, time'],
]

/** Builds the tracker in a directory of its own, after some edits. It shares the installed packages. */
function buildIn(root, edits) {
  for (const [file, text, replacement] of edits) {
    const source = fs.readFileSync(path.join(root, file), 'utf8')
    assert.ok(source.includes(text), `${file} no longer has ${text}`)
    fs.writeFileSync(
      path.join(root, file),
      source.replaceAll(text, () => replacement),
    )
  }
  execFileSync('npm', ['run', '--silent', 'build'], { cwd: root })
}

/** Enters texts into the fields of one form, as a user does, and sends it. */
const submit = (tab, fields) =>
  tab.until((given) => {
    const inputs = Object.keys(given).map((selector) => document.querySelector(selector))
    if (inputs.includes(null) || inputs[0].form.querySelector('button:disabled')) return false
    for (const [nth, text] of Object.values(given).entries()) {
      // React would not notice a value that is assigned through its own setter.
      Reflect.set(Object.getPrototypeOf(inputs[nth]), 'value', text, inputs[nth])
      inputs[nth].dispatchEvent(new Event('input', { bubbles: true }))
    }
    inputs[0].form.requestSubmit()
    return true
  }, fields)

/** Sends a form of one field, and waits until the device has stored its call. */
async function enter(tab, selector, text) {
  await submit(tab, { [selector]: text })
  await tab.until((one) => document.querySelector(one).value === '', selector)
}

async function attachPhoto(tab) {
  await tab.run((base64) => {
    const transfer = new DataTransfer()
    const bytes = Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0))
    transfer.items.add(new File([bytes], 'photo.png', { type: 'image/png' }))
    const input = document.querySelector('[type=file]')
    input.files = transfer.files
    input.dispatchEvent(new Event('change', { bubbles: true }))
  }, PHOTO.toString('base64'))
  await tab.until(() => document.querySelector('[type=file]').value === '')
}

/** Resolves once the service worker has the page that the node serves now. */
async function updateWorker(tab, root) {
  const [script] = /assets\/index-[\w-]+\.js/.exec(
    fs.readFileSync(path.join(root, 'dist/index.html'), 'utf8'),
  )
  await tab.until(async (file) => {
    const registration = await navigator.serviceWorker.ready
    await registration.update()
    const isSettled = registration.installing === null && registration.waiting === null
    return (
      isSettled && registration.active.state === 'activated' && (await caches.match(`/${file}`)) !== undefined
    )
  }, script)
}

for (const engine of ENGINES) {
  test(`a device keeps its data through two deploys in ${engine}`, async (t) => {
    const root = path.join(TRACKER, '..', `tracker-${engine}`)
    fs.rmSync(root, { recursive: true, force: true })
    fs.cpSync(TRACKER, root, { recursive: true, filter: (file) => path.basename(file) !== 'node_modules' })
    fs.symlinkSync(path.join(TRACKER, 'node_modules'), path.join(root, 'node_modules'))
    buildIn(root, [])

    const link = await createLink()
    t.after(link.close)
    const cluster = await createCluster({ root, env: { SITES: link.site } })
    t.after(cluster.stop)
    const { nodes } = cluster
    await Promise.all(nodes.map((node) => node.start()))
    link.port = new URL(nodes[0].site).port

    async function restartAll() {
      for (const node of nodes) {
        await node.kill()
        await node.start()
      }
    }
    const issues = async () => JSON.parse(await cluster.conflux('state', '--room', WEB)).state.issues
    const tab = await (await startBrowser(t, engine)).open(link.site)
    const comment = (text) => enter(tab, '[name=text]', text)

    /** Cuts the network, and opens the page again by a link from elsewhere. */
    async function reopenOffline() {
      link.cut()
      await tab.goto('about:blank')
      await tab.goto(`${link.site}/#/acme/WEB/1`)
      await tab.shows('Pump', '[data-status=todo]')
    }

    await t.test('a user creates an issue', async () => {
      await submit(tab, {
        '[name=name]': 'Anna',
        '[name=email]': 'anna@example.com',
        '[name=password]': 'correct horse',
      })
      await submit(tab, { '[name=orgName]': 'Acme', '[name=slug]': 'acme' })
      await submit(tab, { '[name=key]': 'WEB', '[name=name]': 'Website' })
      await enter(tab, '[data-status=todo] input', 'Pump')
      await tab.shows('WEB-1', '[data-status=todo]')
      await tab.click('nav a', 'My issues')
      await tab.click('nav a', 'Website')
      await tab.run(() => void (location.hash = '/acme/WEB/1'))
      await comment('first')
      await until('the comment', async () => (await issues())[1].comments.length === 1)
      await updateWorker(tab, root)
    })

    await t.test('a new page opens offline with the data of the old one', async () => {
      buildIn(root, NEW_PAGE)
      await updateWorker(tab, root)
      await reopenOffline()
      await tab.shows('Discussion', 'dialog')
      await tab.shows('first', 'dialog')
      await comment('second')
      await attachPhoto(tab)
      await tab.reload()
      await tab.shows('Not uploaded yet', 'dialog')
      await tab.shows('second', 'dialog')
    })

    await t.test('the calls and the photo arrive after a deploy with a new field', async () => {
      buildIn(root, NEW_FIELD)
      await restartAll()
      await until('the upgrade', async () => (await nodes[0].status())?.runs_own_code)
      link.isUp = true
      await tab.until(() => document.querySelector('.preview')?.naturalWidth > 0)
      await updateWorker(tab, root)
      await reopenOffline()
      await tab.shows('WEB-1 number 1', 'dialog')
      await comment('third')
    })

    await t.test('a deploy that renames a field is refused', async () => {
      const finding = /the view project\/issue would break old pages: value\.comments\[\]\.text is gone/
      buildIn(root, RENAMED_FIELD)
      await assert.rejects(cluster.conflux('upgrade', path.join(root, 'app.ts'), '--dry-run'), {
        code: 1,
        stdout: finding,
      })
      await restartAll()
      await until('the refusal', () => nodes.some((node) => finding.test(node.log())))
      assert.equal((await nodes[0].status()).runs_own_code, false)
    })

    await t.test('every call and the photo have arrived once', async () => {
      link.isUp = true
      await until('the last comment', async () => (await issues())[1].comments.length >= 3)
      const { 1: issue, ...others } = await issues()
      assert.deepEqual([issue.comments.map(({ text }) => text), others], [['first', 'second', 'third'], {}])
      assert.deepEqual(Object.values(issue.files), [{ name: 'photo.png', bytes: PHOTO.length }])
      const [file] = Object.keys(issue.files)
      assert.ok(fs.readFileSync(path.join(cluster.directory, 'files', file)).equals(PHOTO))
    })
  })
}
