// Two more days of the drill: a wrong clock, and a deploy that damages the rooms of several tenants. The commands are those of
// docs/operating/when-something-is-wrong.md, and the settings are the defaults of `npm run deploy`.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import path from 'node:path'
import { json, text } from 'node:stream/consumers'
import { after, before } from 'node:test'
import { SITE, openPage, openProject, steps, via } from './application.js'
import { startBucket } from './bucket.js'
import { HUB, createMachine, createNetwork, removeNetwork } from './machines.js'
import { endAll, run, shell, until } from './processes.js'

const KEEP = 's3://backups/tenants'
const [first, second] = ['tenants', 'second'].map(openProject)
const { deploy } = first

let machines = []
let bucket
const step = steps(() => machines)

/** The subjects of the mails that have arrived. */
const mails = []
const mailbox = http.createServer(async (request, response) => {
  mails.push(await text(request))
  response.end()
})

const ACME = 'notes/acme/'
const roomsOf = (tenant) => Array.from({ length: 40 }, (_, nth) => `notes/${tenant}/${nth}`)
const ROOMS = ['acme', 'bolt', 'crux'].flatMap(roomsOf)

/** `archived` is the expression for the notes that the mutation `archive` leaves. */
function writeNotes(project, archived) {
  project.write(
    'src/notes.ts',
    `// @ts-nocheck
    export const initialState = { notes: [], reminded: 0 }
    export const mutations = {
      add({ state, time, run }, subject) {
        state.notes.push({ subject, time, isDone: false })
        run('mail', subject)
      },
      archive({ state }) { state.notes = ${archived} },
      remind({ time, schedule }, ms) { schedule('reminder', time + ms, 'ring') },
    }
    export const internalMutations = { ring({ state }) { state.reminded += 1 } }
    export const views = { all: ({ state, caller }) => ({ notes: state.notes, reminded: state.reminded, caller }) }`,
  )
}
const CORRECT = 'state.notes.filter((note) => !note.isDone)'
const INVERTED = 'state.notes.filter((note) => note.isDone)'

function prepareProject(project, own, keep) {
  const mail = `(subject) => globalThis.fetch('http://${HUB}:${mailbox.address().port}', { method: 'POST', body: subject }).then(() => null)`
  const server = project.read('src/accounts-server.ts')
  project.write(
    'src/accounts-server.ts',
    `// @ts-nocheck\n${server}\nexport const effects = { mail: ${mail} }`,
  )
  project.writeMachines(own, keep)
  project.writeVariables({
    ...bucket.variables,
    BETTER_AUTH_SECRET: 's'.repeat(16) + '0123456789abcdefghijklmnopqrstuv',
  })
  project.addNotes()
  writeNotes(project, CORRECT)
}

async function withPage(machine, use, token) {
  const page = openPage(machine, token)
  return use(page).finally(() => page.close())
}

const perform = (machine, room, method, ...args) =>
  withPage(machine, (page) => page.perform(method, args, { room, timeout: 60_000 }))

const view = (machine, room, token) =>
  withPage(machine, (page) => page.query('all', [], { room, timeout: 60_000 }), token)

const subjectsIn = async (machine, room) => (await view(machine, room)).notes.map(({ subject }) => subject)

/** Runs a command of the program, and returns its standard output. */
async function outputOf(project, ...words) {
  const command = ['run', '--silent', 'deploy', '--', 'run', ...words]
  return (await run(0, 'npm', command, project.inProject)).stdout
}

/** Makes a call in each room, as an import of calls does. The file is on the operator's computer. */
async function performInAll(rooms, method, argumentsOf = () => []) {
  const lines = rooms.map((room) => `${JSON.stringify({ room, method, args: argumentsOf(room) })}\n`)
  first.write('calls.jsonl', lines.join(''))
  await deploy(0, 'run', 'import', 'calls.jsonl')
}

/** Imports a file with the digest of its dry run. */
async function importTested(project, file, ...flags) {
  const [, digest] = /--tested-on (\w+)\s*$/.exec(
    await outputOf(project, 'import', file, ...flags, '--dry-run'),
  )
  return project.deploy(0, 'run', 'import', file, ...flags, '--tested-on', digest)
}

async function askAccounts(machine, route, { body, cookie = '' }) {
  const headers = { origin: `https://${SITE}`, 'content-type': 'application/json', cookie }
  const options = { ...via(machine), method: body ? 'POST' : 'GET', headers }
  const request = https
    .request(`https://${SITE}/api/auth/${route}`, options)
    .end(body && JSON.stringify(body))
  const [response] = await once(request, 'response')
  assert.equal(response.statusCode, 200, route)
  return { answer: await json(response), cookie: response.headers['set-cookie']?.[0].split(';')[0] }
}

const isNow = (ms, within = 120_000) => Math.abs(ms - Date.now()) < within

const awaitBackup = () => until('the backup', async () => (await deploy(0, 'status')).includes('up to date'))

before(async () => {
  createNetwork()
  bucket = await startBucket(HUB)
  await once(mailbox.listen(0, HUB), 'listening')
  machines = await Promise.all([0, 1, 2].map(createMachine))
  prepareProject(first, machines, KEEP)
  await deploy(0)
})

after(async () => {
  mailbox.close().closeAllConnections()
  await removeNetwork().finally(endAll)
})

step('a leader whose clock is a year ahead is named, and harms no timer, token or backup', async () => {
  const [right, , wrong] = machines
  const account = { name: 'Anna', email: 'anna@example.com', password: 'a long password' }
  const { cookie } = await askAccounts(right, 'sign-up/email', { body: account })
  const tokenFrom = async (machine) => (await askAccounts(machine, 'token', { cookie })).answer.token
  await perform(right, 'notes/clock', 'add', 'before')
  await perform(right, 'notes/clock', 'remind', 86_400_000)
  await awaitBackup()
  const timeBefore = new Date().toISOString()

  const library = shell('ls /usr/lib/*/faketime/libfaketimeMT.so.1').trim()
  const dropIn = '/etc/systemd/system/conflux.service.d'
  const restart = 'systemctl daemon-reload; systemctl restart conflux'
  const variables = `LD_PRELOAD=${library} FAKETIME=+365d FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1`
  await wrong.run(
    `mkdir -p ${dropIn}; printf '[Service]\\nEnvironment=${variables}\\n' > ${dropIn}/clock.conf; ${restart}`,
  )
  const named = /needs attention \(clock\).*the clock of c is 36\d days.* ahead/s
  await until('the status to name the clock', async () => named.test(await deploy(1, 'status')), 60)
  await until('c to lead', () => deploy(0, 'run', 'leader', 'transfer', 'c'))

  await perform(wrong, 'notes/clock', 'add', 'during')
  await perform(wrong, 'notes/soon', 'remind', 1000)
  await until('the timer', async () => (await view(wrong, 'notes/soon')).reminded === 1, 20)
  const { notes, reminded } = await view(wrong, 'notes/clock')
  assert.ok(isNow(notes[1].time) && reminded === 0, JSON.stringify({ notes, reminded }))

  for (const issuer of [right, wrong]) {
    const token = await until('a token', () => tokenFrom(issuer), 30)
    assert.ok(isNow(1000 * JSON.parse(Buffer.from(token.split('.')[1], 'base64url')).iat))
    for (const verifier of [right, wrong])
      assert.match((await view(verifier, 'notes/clock', token)).caller, /^login:/)
  }

  // A new base makes the leader delete what has expired.
  await deploy(0, 'run', 'base')
  assert.match(await deploy(1, 'status'), named)
  const past = await outputOf(first, 'state', '--from', KEEP, '--time', timeBefore, '--room', 'notes/clock')
  assert.equal(JSON.parse(past).state.notes.length, 1)
  await deploy(0, 'verify', '--all')

  await wrong.run(`rm ${dropIn}/clock.conf; ${restart}`)
  await until('a good status', () => deploy(0, 'status'))
})

step('a bad deploy damages a hundred rooms, which are listed, and one tenant is put back', async () => {
  await performInAll(ROOMS, 'add', (room) => [`first in ${room}\u009b`])
  writeNotes(first, INVERTED)
  await deploy(0)
  const damaged = ROOMS.slice(10, 110)
  await performInAll(damaged, 'archive')
  await perform(machines[0], `${ACME}3`, 'add', 'later')
  writeNotes(first, CORRECT)
  await deploy(0)
  await until('all mails', () => mails.length >= ROOMS.length + 3)
  await awaitBackup()
  const sent = [...mails]

  const listed = await outputOf(first, 'log', '--from', KEEP, '--method', 'archive', '--since', '2h')
  const lines = listed
    .trim()
    .split('\n')
    .map((line) => line.split(/ +/))
  assert.deepEqual(lines.map(([, , room]) => room).toSorted(), damaged.toSorted())
  const intact = `${lines[0][0] - 1}`
  first.write(
    'acme.jsonl',
    await outputOf(first, 'state', '--from', KEEP, '--index', intact, '--prefix', ACME),
  )

  await deploy(0, 'run', 'rooms', '--prefix', ACME, '--hold')
  const dryRun = await deploy(0, 'run', 'import', 'acme.jsonl', '--dry-run', '--from', KEEP)
  assert.match(dryRun, /31 rooms are replaced, 0 created, 0 removed, and 9 stay as they are/)
  assert.match(dryRun, /lost: \d+ .* notes\/acme\/3 +add/)

  // The page's call waits for the release, and those of the other tenants do not.
  const held = withPage(machines[1], (page) =>
    page.perform('add', ['held'], { room: `${ACME}20`, timeout: 300_000 }),
  )
  await perform(machines[1], 'notes/bolt/0', 'add', 'meanwhile')
  assert.match(
    await importTested(first, 'acme.jsonl'),
    /31 rooms were changed. To go back, import acme.jsonl.undo/,
  )
  assert.match(await deploy(0, 'run', 'import', 'acme.jsonl.undo', '--dry-run'), /31 rooms are replaced/)
  await deploy(0, 'run', 'rooms', '--prefix', ACME, '--release')
  await held

  assert.deepEqual(await subjectsIn(machines[2], `${ACME}20`), [`first in ${ACME}20\u009b`, 'held'])
  assert.deepEqual(await subjectsIn(machines[2], 'notes/bolt/0'), ['meanwhile'])
  await until('the new mails', () => mails.includes('held'))
  assert.deepEqual(mails.slice(sent.length).toSorted(), ['held', 'meanwhile'])
  assert.equal(await machines[0].run('ls /var/lib/conflux/files/sent'), '')
  assert.equal(fs.statSync(path.join(first.inProject.cwd, 'acme.jsonl.undo')).mode & 0o077, 0)
  await deploy(0, 'status')
})

step('that tenant moves to a second cluster, where its timers run', async () => {
  const target = await createMachine()
  prepareProject(second, [target], 's3://backups/second')
  await second.deploy(0)
  const sent = mails.length

  await perform(machines[0], `${ACME}20`, 'remind', 15_000)
  await deploy(0, 'run', 'rooms', '--prefix', ACME, '--hold')
  second.write('acme.jsonl', await outputOf(first, 'state', '--prefix', ACME))
  assert.match(await importTested(second, 'acme.jsonl', '--release-effects'), /40 rooms were changed/)

  await until('the timer', async () => (await view(target, `${ACME}20`)).reminded === 1, 60)
  assert.deepEqual(await subjectsIn(target, `${ACME}20`), await subjectsIn(machines[0], `${ACME}20`))
  assert.equal((await view(machines[0], `${ACME}20`)).reminded, 0)
  assert.equal(mails.length, sent)

  first.write('remove.jsonl', `${second.read('acme.jsonl').trim().split('\n').at(-1)}\n`)
  await importTested(first, 'remove.jsonl')
  assert.equal(await outputOf(first, 'rooms', '--prefix', ACME), '')
})

step('a restore by index brings back the state after that call', async () => {
  const { index } = JSON.parse(await outputOf(second, 'perform', 'add', '"kept"', '--room', 'notes/last'))
  await second.deploy(0, 'run', 'perform', 'add', '"lost"', '--room', 'notes/last')
  await second.deploy(0, 'run', 'base')
  await second.deploy(0, 'restore', '--replace', '--index', `${index}`)
  const { state } = JSON.parse(await outputOf(second, 'state', '--room', 'notes/last'))
  assert.deepEqual(
    state.notes.map(({ subject }) => subject),
    ['kept'],
  )
})
