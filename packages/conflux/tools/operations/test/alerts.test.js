// Gives the package's rules to a real Prometheus, and causes real faults in a cluster whose backup is in SeaweedFS.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { startBucket } from './bucket.js'
import { CONFLUX, directory, endAll, run, start, until } from './processes.js'
import { alerts, prometheus, shipped, startPrometheus } from './prometheus.js'

const write = (name, content) => fs.writeFileSync(path.join(directory, name), content, { mode: 0o600 })
const IDS = ['a', 'b', 'c']
const AT = IDS.map((_, nth) => `127.0.0.1:${8001 + nth}`)
const KEEP = ['s3://backups/notes', '--keep-key-file', 'keep.key']

const APP = `export const rooms = true, initialState = { mail: false, alarm: false }
export const methods = {
  set: (_, change) => change,
  ring: ({ reject }) => reject('the bell is broken'),
  spin() { let sum = 0; for (let step = 0; step < 3e5; step++) sum += step; return { sum } },
}
export const tables = { flags: { from: '$name' } }
export const internal = { sent: () => ({ mail: false }) }
export const views = { all: ({ state }) => state }
export const wake = ({ alarm }) => (alarm ? { at: 0, method: 'ring' } : null)
export const effects = ({ mail }) => (mail ? { [mail]: { run: 'mail', args: {}, method: 'sent' } } : {})
export const reduce = (state, change) => ({ ...state, ...change })
`
const SERVER = `import { existsSync } from 'node:fs'
if (existsSync('broken')) throw new Error('it is broken')
export const fetch = () => new Response()
export const effects = { mail() { process.exit(1) } }`

let bucket
const nodes = {}

function startNode(id, app = 'app.js', keep = ['--keep', ...KEEP]) {
  const peers = IDS.map((name, nth) => `${name}=127.0.0.1:${7001 + nth}`).join()
  const flags = [
    '--id',
    id,
    '--data',
    id,
    '--peers',
    peers,
    '--http',
    AT[IDS.indexOf(id)],
    '--server',
    'server.mjs',
    '--users',
    `127.0.0.1:${3001 + IDS.indexOf(id)}`,
    '--issuer',
    'login=http://127.0.0.1:9 aud=notes',
    '--keep-every',
    '100ms',
  ]
  nodes[id] = start(CONFLUX, ['node', app, ...(keep.length > 0 ? flags : flags.slice(0, -2)), ...keep], {
    env: bucket.variables,
  })
}

const conflux = (status, ...args) =>
  run(status, CONFLUX, args, { env: { ...bucket.variables, CONFLUX_AT: AT.join() } })
const set = (change) =>
  conflux(0, 'perform', 'set', JSON.stringify(change), '--room', 'one', '--timeout', '60s')

const raised = (name) => until(name, async () => (await alerts()).includes(name))
const cleared = (name) => until(`the end of ${name}`, async () => !(await alerts()).includes(name))

/** Waits until a trouble has an alert, an exit status and a next step. */
async function troubled(kind) {
  await raised(kind)
  await until(`the status of ${kind}`, async () =>
    new RegExp(`needs attention \\(${kind}\\): .*\\.$`, 'm').test((await conflux(1, 'status')).stdout),
  )
}

const isBusy = async () =>
  (await conflux(0, 'perform', 'spin', '--room', 'one')) &&
  (await prometheus('label/__name__/values')).includes('conflux_busiest_room_ratio')

before(async () => {
  bucket = await startBucket('127.0.0.1')
  write('app.js', APP)
  write('server.mjs', SERVER)
  write('keep.key', '0123456789abcdef'.repeat(4))
  for (const id of IDS) startNode(id)
  await until('the cluster', () => set({}))
  const [, tokenFile] = await nodes.a.prints(/with the token in (.+)\n/)
  // Only the lag that raises an alert is shortened, from minutes to seconds.
  startPrometheus({
    targets: AT,
    token: fs.readFileSync(path.join(path.dirname(tokenFile), 'metrics.token'), 'utf8').trim(),
    rules: shipped('alerts.yml').replace('lag_seconds > 300', 'lag_seconds > 3'),
  })
})

after(endAll)

test('a healthy cluster has no alert, and every metric that the rules and the dashboard name', async () => {
  await run(0, 'promtool', ['check', 'rules', 'alerts.yml'])
  const panels = JSON.parse(shipped('dashboard.json')).panels.flatMap(({ targets }) =>
    targets.map(({ expr }) => expr),
  )
  const named = new Set((shipped('alerts.yml') + shipped('dashboard.json')).match(/\bconflux_\w+/g))
  // Only a busy room has its metric.
  await until('a busy room', isBusy)
  const known = await prometheus('label/__name__/values')
  assert.deepEqual(
    [...named].filter((name) => !known.includes(name)),
    [],
  )
  for (const query of panels)
    await prometheus(
      `query?query=${encodeURIComponent(query.replaceAll('$job', 'conflux').replaceAll('$__rate_interval', '1m'))}`,
    )
  await until('no alert', async () => (await alerts()).length === 0 && conflux(0, 'status'))
})

test('a bucket that hangs raises alerts, and the backup catches up afterwards', async () => {
  bucket.server.kill('SIGSTOP')
  await set({ during: true })
  await raised('ConfluxBackupLags')
  await troubled('backup')
  bucket.server.kill('SIGCONT')
  await cleared('ConfluxBackupLags')
  await until(
    'the upload',
    async () =>
      JSON.parse((await conflux(0, 'state', '--from', ...KEEP, '--room', 'one')).stdout).state.during,
  )
})

test('a list of several pages is read to its end, and a purge deletes the batches', async () => {
  // These names sort before the backup's own.
  for (let page = 0; page < 21; page++) {
    await Promise.all(
      Array.from({ length: 50 }, (_, nth) =>
        bucket.request(`/notes/bases/0-${page}-${nth}`, { method: 'PUT', body: '' }),
      ),
    )
  }
  await conflux(0, 'verify', ...KEEP, '--at', AT[0])
  const keys = async () =>
    (await (await bucket.request('?list-type=2&prefix=notes/batches/')).text()).match(/<Key>.*?<\/Key>/g) ??
    []
  assert.notDeepEqual(await keys(), [])
  assert.match((await conflux(0, 'purge')).stdout, /s3:\/\/backups\/notes: purged/)
  assert.deepEqual(await keys(), [])
  const refused = await run(1, CONFLUX, ['verify', ...KEEP], {
    env: { ...bucket.variables, AWS_SECRET_ACCESS_KEY: 'wrong' },
  })
  assert.match(refused.log, /403.*check AWS_ACCESS_KEY_ID/)
})

test('an issuer that is down raises an alert', async () => {
  const parts = [
    { alg: 'RS256' },
    { iss: 'http://127.0.0.1:9', aud: 'notes', sub: 'anna', exp: 2 ** 32 },
    'signature',
  ]
  const headers = {
    authorization: `Bearer ${parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}`,
  }
  await until(
    'the alert',
    async () =>
      (await fetch('http://127.0.0.1:3001/api/me', { headers })).status === 503 &&
      (await alerts()).includes('sign_in'),
  )
  await troubled('sign_in')
})

test('a failing timer and a failing server raise alerts', async () => {
  write('broken', '')
  await set({ alarm: true, mail: crypto.randomUUID() })
  await troubled('timers')
  await troubled('server')
  await raised('ConfluxServerRestarts')
  await troubled('effects')
  fs.rmSync(path.join(directory, 'broken'))
  await set({ alarm: false, mail: false })
  await cleared('timers')
})

test('lost nodes, a refused deploy and a leader without a backup raise alerts', async () => {
  await nodes.c.stop()
  await raised('ConfluxNodeDown')
  await troubled('member')
  await nodes.b.stop()
  await raised('ConfluxNoLeader')
  await troubled('quorum')
  await nodes.a.stop()
  write('next.js', APP.replace('spin()', 'renamed()'))
  for (const id of IDS) startNode(id, 'next.js', id === 'a' ? [] : undefined)
  await troubled('deploy')
  await until('a to lead', () => conflux(0, 'leader', 'transfer', 'a'))
  await raised('ConfluxLeaderWithoutBackup')
})
