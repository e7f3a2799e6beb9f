// Runs the examples of docs/guide/calls.md, those for timers and `effects`, and the `sample` of docs/guide/testing.md.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { start } from 'conflux/testing'
import { Programs, blockOf, manualPage } from './programs.mjs'

test('the guide to calls prints what it shows', (t) => {
  const program = Array.from(
    manualPage('guide/calls.md').matchAll(/^```js\n(.*?)^```/gms),
    ([, block]) => block,
  ).join('')
  const programs = new Programs(t, { 'main.mjs': program })
  programs.link('conflux')
  const expected = Array.from(program.matchAll(/\/\/ prints (.*\n)/g), ([, line]) => line).join('')
  const env = { ...process.env, FORCE_COLOR: '0' }
  assert.equal(
    execFileSync(process.execPath, ['main.mjs'], {
      cwd: programs.directory,
      env,
      encoding: 'utf8',
      timeout: 120_000,
    }),
    expected,
  )
})

/** Starts the first container after a heading of a page. */
async function siteOf(t, page, heading) {
  const source = blockOf(manualPage(page).split(`## ${heading}\n`)[1], 'js')
  const programs = new Programs(t, { 'app.js': source })
  const site = await start(path.join(programs.directory, 'app.js'))
  t.after(site.close)
  return site
}

test('a held table is freed unless its guest confirms', async (t) => {
  const site = await siteOf(t, 'guide/scripts.md', 'Acting at a time')
  await site.perform('hold', ['anna'])
  await site.advance(15 * 60_000)
  await site.perform('hold', ['ben'])
  await site.perform('confirm', ['ben'])
  await site.advance(15 * 60_000)
  assert.deepEqual(await site.state(), { guest: 'ben' })
})

test("the guide's welcome mail is given up after a day", async (t) => {
  const site = await siteOf(t, 'guide/effects.md', 'A container with effects')
  await site.perform('signUp', ['anna@example.com'])
  await site.effects('mail')[0].answer()
  await site.perform('signUp', ['ben@example.com'])
  await site.advance(86_400_000)
  assert.deepEqual(await site.state(), { welcomed: ['anna@example.com'], failed: ['ben@example.com'] })
})

test('wake frees the lock of the reference after a minute', async (t) => {
  const site = await siteOf(t, 'reference/scripts.md', 'Timers')
  await site.perform('acquire', ['anna'])
  await site.advance(59_000)
  await assert.rejects(site.perform('acquire', ['ben']), /the lock is taken/)
  await site.advance(1000)
  assert.deepEqual(await site.state(), { holder: null, until: null })
})

test('an answered effect leaves the outbox of the reference', async (t) => {
  const site = await siteOf(t, 'reference/effects.md', 'The export `effects`')
  await site.perform('invite', ['anna@example.com'])
  await site.effects('mail')[0].answer()
  assert.deepEqual(await site.state(), { outbox: {} })
})

test('the sample of the guide passes a simulation', (t) => {
  const sample = blockOf(manualPage('guide/testing.md').split('## Simulation\n')[1], 'js')
  const programs = new Programs(t, { 'app.js': blockOf(manualPage('guide/scripts.md'), 'js') + sample })
  assert.match(programs.run('sim', 'app.js', '--seeds', '1', '--seconds', '4'), /^passed/i)
})
