// The operator's commands for timers and effects, and work that an import repeats, in a script and inside Node.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { BY_NODE, Programs } from './programs.mjs'

const APP = `export const rooms = true
export const initialState = { balance: 0, ended: [] }
export const mutations = {
  at({ time, schedule }, id, ms, mutation, ...args) { schedule(id, time + ms, mutation, args) },
  call({ run }) { return run('hang', { to: 'anna' }, { done: 'ended' }) },
  callBadly({ run }) { return run('hang', null, { done: 'broken' }) },
  mail({ run }, name) { run('mail', name, { done: 'ended' }) },
}
export const internalMutations = {
  ended({ state }, { error }, name) { state.ended.push([name, error === undefined]) },
  broken() { throw new Error('a bug') },
  bill({ time, run, also, schedule }) {
    for (const room of ['acme/2', 'bolt/2']) run('room', { room, method: 'charge', args: [room] })
    for (const room of ['acme/3', 'bolt/3']) also(room, 'charge', [room])
    schedule('monthly', time + 50, 'mail', ['receipt'])
    schedule('survey', time + 100, 'mail', ['survey'])
  },
  charge({ state, run }, name) {
    state.balance += 10
    run('mail', name, { done: 'ended' })
  },
}
export const views = { balance: ({ state }) => state.balance }`

const SERVER = `import { appendFileSync } from 'node:fs'
export const effects = {
  mail(name) { appendFileSync('mails', name + '\\n') },
  hang: (_, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
}`

const INSIDE_NODE = `import conflux from 'conflux'
import * as app from './app.js'
import { effects } from './server.js'
const node = conflux({ ...app, id: 'a', clusterSize: 1, channel: { name: 'memory' }, disk: 'a', roomsAwake: 2, runEffects: effects })
await node.listen({ port: Number(process.argv[2].split(':')[1]) })`

async function start(t, runtime) {
  const files = { 'app.js': APP, 'server.js': SERVER, 'main.js': INSIDE_NODE, mails: '' }
  const programs = new Programs(t, { ...files, 'package.json': '{"type":"module"}' })
  programs.link('conflux')
  const at = `127.0.0.1:${await freePort()}`
  const flags = ['--guests', '--server', 'server.js', '--http', at, '--data', 'a', '--rooms-awake', '2']
  if (runtime === 'a script') await programs.node(flags, BY_NODE)
  else programs.start(['main.js', at], { program: process.execPath })
  await programs.until(() =>
    fetch(`http://${at}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )
  const run = (...args) => programs.run(...args, '--at', at)
  return {
    programs,
    run,
    perform: (room, name, ...args) =>
      run('perform', name, ...args.map((it) => JSON.stringify(it)), '--room', room),
    state: (room) => JSON.parse(run('state', '--room', room)).state,
    pending: (...args) =>
      run('pending', '--json', ...args)
        .split('\n')
        .filter(Boolean)
        .map(JSON.parse),
    mails: () => fs.readFileSync(path.join(programs.directory, 'mails'), 'utf8').split('\n').filter(Boolean),
  }
}

const DAY = 86_400_000

for (const runtime of ['a script', 'Node']) {
  test(`an operator lists and cancels the timers and effects of ${runtime}`, async (t) => {
    const site = await start(t, runtime)
    for (const days of [5, 1, 4, 2, 3])
      site.perform(`acme/${6 - days}`, 'at', 'soon', days * DAY, 'mail', days)
    site.perform('bolt/1', 'at', 'monthly', 30 * DAY, 'bill')
    site.perform('bolt/1', 'call')
    site.perform('bolt/2', 'callBadly')

    const rows = site.run('pending', '--limit', '4').trim().split('\n')
    assert.deepEqual(
      rows.map((row) => row.split(/ +/)[1]),
      ['room', 'bolt/1', 'bolt/2', 'acme/5', 'acme/4'],
    )
    const roomsOf = (...args) => site.pending(...args).map(({ room }) => room)
    assert.deepEqual(roomsOf('--mutation', 'bill'), ['bolt/1'])
    assert.deepEqual(roomsOf('--since', '36h', '--until', '84h'), ['acme/3', 'acme/4'])
    assert.deepEqual(roomsOf('--prefix', 'bolt/', '--mutation', 'hang'), ['bolt/1', 'bolt/2'])

    site.run('pending', '--room', 'acme/1', '--cancel', 'soon')
    for (const { room, id } of site.pending('--mutation', 'hang'))
      site.run('pending', '--room', room, '--cancel', id)
    assert.deepEqual(roomsOf(), ['acme/2', 'acme/3', 'acme/4', 'acme/5', 'bolt/1'])
    assert.deepEqual(site.state('bolt/1').ended, [[{ to: 'anna' }, false]])
    site.perform('bolt/3', 'call')
    site.run('pending', '--room', 'bolt/3', '--cancel', site.pending('--room', 'bolt/3')[0].id)
    assert.throws(
      () => site.run('pending', '--room', 'acme/1', '--cancel', 'soon'),
      /no timer, effect or job has the id/,
    )
  })

  test(`a timer that an import repeats in ${runtime} reaches nothing outside its scope`, async (t) => {
    const site = await start(t, runtime)
    site.perform('acme/1', 'at', 'monthly', DAY, 'bill')
    // The export is as if it had been made just before the timer ran.
    const exported = site
      .run('state', '--prefix', 'acme/')
      .replace(/"time":\d+/, `"time":${Date.now() - 60_000}`)
    site.programs.write({ 'acme.jsonl': exported })
    site.perform('acme/1', 'at', 'monthly', 0, 'bill')
    const isSettled = () => site.pending().length === 0
    await site.programs.until(isSettled)
    const sent = ['acme/2', 'acme/3', 'bolt/2', 'bolt/3', 'receipt', 'survey']
    assert.deepEqual(site.mails().toSorted(), sent)
    // A timer that the room still has at the import has not run.
    site.perform('acme/1', 'at', 'survey', DAY, 'mail', 'survey')

    const [digest] = /\w+(?=\s*$)/.exec(site.run('import', 'acme.jsonl', '--dry-run'))
    site.run('import', 'acme.jsonl', '--tested-on', digest)
    await site.programs.until(isSettled)
    assert.deepEqual(site.mails().toSorted(), [...sent, 'survey'])
    for (const room of sent.slice(0, 4))
      assert.deepEqual(site.state(room), { balance: 10, ended: [[room, room.startsWith('bolt')]] })
    assert.deepEqual(site.state('acme/1').ended.toSorted(), [
      ['receipt', false],
      ['survey', true],
    ])

    site.perform('acme/2', 'mail', 'new')
    await site.programs.until(() => site.mails().includes('new'))
  })
}
