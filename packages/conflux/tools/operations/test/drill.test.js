// Plays an operator's worst week on three machines, with the commands of docs/operating/when-something-is-wrong.md.
// `drill-tenants.test.js` and `drill-failure.test.js` have further days.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import path from 'node:path'
import { after, before } from 'node:test'
import { ROOM, notesAt, openPage, openProject, steps } from './application.js'
import { startBucket } from './bucket.js'
import { ACCESS, HUB, createMachine, createNetwork, removeNetwork } from './machines.js'
import { CONFLUX, directory, endAll, run, start, until } from './processes.js'
import { alerts, shipped, startPrometheus } from './prometheus.js'

const KEEP = 's3://backups/drill'
const { inProject, write, deploy, keptNumbers, writeMachines, writeVariables, addNotes } =
  openProject('drill')

let machines = []
let bucket
let variables
const step = steps(() => machines)

/** Forwards to the bucket. While it `isFull`, it refuses uploads as Ceph and MinIO do. */
const quota = Object.assign(
  http.createServer((request, response) => {
    if (quota.isFull && request.method === 'PUT') {
      const refusal = '<Error><Code>QuotaExceeded</Code></Error>'
      request.resume().on('end', () => response.writeHead(403).end(refusal))
      return
    }
    const { method, headers, url } = request
    const forwarded = http.request(bucket.variables.AWS_ENDPOINT_URL + url, { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    )
    request.pipe(forwarded.on('error', () => response.destroy()))
  }),
  { isFull: false },
)

function writeNotes({ label, more = '' }) {
  write(
    'src/notes.ts',
    `// @ts-nocheck
    export const initialState = { numbers: [] }
    export const tables = { numbers: { from: 'numbers.$position' } }
    export const methods = { add: (_, number) => ({ number }) }
    export const views = { all: ({ state }) => ({ label: '${label}', numbers: state.numbers }) }
    export function reduce(state, { number }) { state.numbers.push(number) }
    ${more}`,
  )
}

/** It means to wrap each number in an object, but its braces are a block. The timer then fails on the result. */
const BAD_MIGRATION = `
  export const version = 2
  export const migrate = (state) => ({ numbers: state.numbers.map((value) => { value }).map((item) => item ?? null), isNew: true })
  export const internal = { sum: ({ state }) => ({ number: state.numbers.reduce((sum, { value }) => sum + value, 0) }) }
  export const wake = ({ isNew }) => (isNew ? { at: 0, method: 'sum' } : null)`

/** The numbers whose calls were answered. */
const answered = []

async function addNumber(machine = machines[0]) {
  const page = openPage(machine)
  await page.perform('add', [answered.length], { ...ROOM, timeout: 120_000 }).finally(() => page.close())
  answered.push(answered.length)
}

const scrapedAt = (nth) => `127.0.0.1:${9001 + nth}`

/** Lets Prometheus reach the operators' port of a machine, until that machine is switched off. */
function openTunnel(nth) {
  const options = ['-N', '-o', 'ServerAliveInterval=2', '-L', `${scrapedAt(nth)}:127.0.0.1:8001`]
  return start('ssh', [...options, machines[nth].ssh], { env: ACCESS })
}

/** Asserts that the status turns red within a minute and says `message`, and that an alert fires. Returns the status. */
async function assertNoticed({ message, alert }) {
  const status = await until(
    `a status with ${message}`,
    async () => {
      const output = await deploy(1, 'status')
      assert.match(output, message)
      return output
    },
    60,
  )
  await until(`the alert ${alert}`, async () => (await alerts({ onlyFiring: true })).includes(alert), 30)
  return status
}

/** Asserts that the trouble has ended, and that the cluster and its backup have every answered call. */
async function assertWell() {
  await until('a good status', () => deploy(0, 'status'))
  // A repair of the tables is reported for an hour.
  await until('no alert', async () => (await alerts()).every((name) => name === 'ConfluxTablesRepaired'))
  await addNumber()
  assert.deepEqual((await notesAt(machines[2])).numbers, answered)
  await until('the backup', async () => {
    assert.deepEqual(await keptNumbers(KEEP), answered)
    return true
  })
}

let tunnels = []

before(async () => {
  createNetwork()
  bucket = await startBucket(HUB)
  await once(quota.listen(0, HUB), 'listening')
  variables = { ...bucket.variables, AWS_ENDPOINT_URL: `http://${HUB}:${quota.address().port}` }
  machines = await Promise.all([0, 1, 2].map(createMachine))
  writeMachines(machines, KEEP)
  writeVariables(variables)
  addNotes()
  writeNotes({ label: 'first' })
  await deploy(0)
  tunnels = [0, 1, 2].map(openTunnel)
  // Only the times for which a condition must hold are shortened.
  const rules = shipped('alerts.yml').replaceAll(/\bfor: \w+/g, 'for: 2s')
  const token = (await machines[0].run('cat /var/lib/conflux/.local/state/conflux/metrics.token')).trim()
  startPrometheus({ targets: [0, 1, 2].map(scrapedAt), token, rules })
})

after(async () => {
  quota.close().closeAllConnections()
  await removeNetwork().finally(endAll)
})

step('the week begins well', assertWell)

step('a bad migration is undone by the restore that `back` names', async () => {
  writeNotes({ label: 'migrated', more: BAD_MIGRATION })
  assert.match(await deploy(1), /would remove values/)
  // The exit status depends on whether the timer has failed often enough by the end of the deploy.
  await start('npm', ['run', 'deploy', '--', '--force'], inProject).ended
  await assertNoticed({ message: /needs attention \(timers\).*restore --time/s, alert: 'timers' })

  const [, command] = /npm run deploy -- (restore .*)/.exec(await deploy(1, 'back'))
  await deploy(0, ...command.split(' '))
  assert.equal((await notesAt(machines[1])).label, 'first')
  await assertWell()
  writeNotes({ label: 'first' })
})

step('a full bucket gets the calls that it has missed once it has room', async () => {
  quota.isFull = true
  await addNumber()
  await assertNoticed({ message: /the bucket is full: raise its quota.*`conflux base`/s, alert: 'backup' })
  assert.match(await deploy(1, 'run', 'base'), /the bucket is full/)
  quota.isFull = false
  await deploy(0, 'run', 'base')
  await assertWell()
})

step('a damaged object is replaced by a new base', async () => {
  const list = await (await bucket.request('?list-type=2&prefix=drill/batches/')).text()
  const [, key] = [...list.matchAll(/<Key>(.*?)<\/Key>/g)].at(-1)
  assert.ok((await bucket.request(`/${key}`, { method: 'PUT', body: 'damaged' })).ok)
  await assertNoticed({ message: /was damaged.*`conflux base`/s, alert: 'backup' })
  await deploy(0, 'run', 'base')
  await assertWell()
  assert.match(await deploy(1, 'verify', '--all'), /problem: between .* is cut off/)
})

step('a staging copy cannot take the backup by a flag, and the original takes it back', async () => {
  const options = { cwd: inProject.cwd, env: { ...variables, CONFLUX_AT: '127.0.0.1:8001' } }
  const place = ['--id', 'staging', '--data', path.join(directory, 'staging'), '--keep-key-file', 'keep.key']
  const { stdout } = await run(0, CONFLUX, ['restore', KEEP, ...place], options)
  const [release] = /--release-effects \d+/.exec(stdout)
  const flags = [...place, ...release.split(' '), '--keep', KEEP, '--http', options.env.CONFLUX_AT]
  await addNumber()
  const copy = start(CONFLUX, ['node', 'src/app.ts', ...flags], options)
  await until('the refusal', () => addNumber().then(() => copy.log.includes('was still writing there')))
  await assertWell()

  await run(0, CONFLUX, ['base', '--take-over'], options)
  await assertNoticed({ message: /has replaced this one.*`conflux base --take-over`/s, alert: 'backup' })
  await deploy(0, 'run', 'base', '--take-over')
  await assertWell()
  await copy.stop()
})

step('a deploy and `back` work without one machine, which catches up when it returns', async () => {
  await machines[2].powerOff()
  await tunnels[2].stop()
  await assertNoticed({ message: /needs attention \(member\).*Start that member/s, alert: 'ConfluxNodeDown' })
  for (const [label, command] of [
    ['second', []],
    ['first', ['back']],
    ['urgent', []],
  ]) {
    if (command.length === 0) writeNotes({ label })
    assert.match(await deploy(0, ...command), /c has missed this deploy. It fetches the release by itself/)
    assert.equal((await notesAt(machines[1])).label, label)
  }

  await machines[2].boot()
  openTunnel(2)
  await until('the same release on all machines', () => deploy(0, 'status'), 300)
  await assertWell()
  assert.equal((await notesAt(machines[2])).label, 'urgent')
})

const inData = (script) => machines[1].run(`cd /var/lib/conflux/data; ${script}`)

step('damaged tables are built again', async () => {
  // Only the node's user finds its token.
  const count =
    "runuser -u conflux -- sh /opt/conflux/current/.run conflux sql 'select count(*) as count from numbers'"
  const assertRows = () =>
    until('the rows', async () => new RegExp(`\\b${answered.length}\\b`).test(await machines[1].run(count)))

  await inData(
    'for file in tables*; do head -c 8192 /dev/urandom | dd of=$file conv=notrunc status=none; done',
  )
  await addNumber()
  await until(
    'the repair',
    async () => (await alerts({ onlyFiring: true })).includes('ConfluxTablesRepaired'),
    60,
  )
  await assertRows()

  // The node cannot repair this by itself.
  await inData('rm tables*; mkdir -p tables/stray')
  const status = await assertNoticed({ message: /needs attention \(tables\)/, alert: 'tables' })
  const [, command] = /run `(.*?)` in the data directory/.exec(status)
  await inData(command)
  await assertWell()
  await assertRows()
})
