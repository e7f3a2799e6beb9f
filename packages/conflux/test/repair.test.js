'use strict'
// Puts rooms back into a node inside Node, and keeps server functions right beside a wrong clock.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { promisify } = require('node:util')
const { until } = require('conflux/testing')
const conflux = require('..')

const PROGRAM = path.join(__dirname, '../bin/conflux.js')
const SERVER_DATE = path.join(__dirname, '../bin/server-date.js')
const run = promisify(execFile)

const first = {
  rooms: true,
  initialState: { notes: [] },
  mutations: {
    note({ state }, text) {
      state.notes.push(text)
    },
    clear({ state }) {
      state.notes = []
    },
  },
  views: { notes: ({ state }) => state.notes },
}
const second = {
  ...first,
  version: 2,
  previous: first,
  mutations: { ...first.mutations, ping: () => 'pong' },
  migrate: ({ notes }) => ({ notes: notes.map((note) => note.toUpperCase()) }),
}

test('small, large and sleeping rooms return from the backup, also after an upgrade', async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'repair-'))
  const at = (name) => path.join(directory, name)
  fs.writeFileSync(at('key'), '0123456789abcdef'.repeat(4), { mode: 0o600 })
  const backup = { keep: at('bucket'), keepKeyFile: at('key') }
  const options = {
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory' },
    disk: at('a'),
    roomsAwake: 2,
    ...backup,
  }
  let node = conflux({ ...first, ...options })
  t.after(() => node.close().then(() => fs.rmSync(directory, { recursive: true })))
  const perform = (room, name, ...args) => node.perform(name, args, { room, timeout: 60_000 })
  const notesOf = (room) => node.view('notes', [], { room, caller: 'user:anna' })

  const notes = { 'acme/1': 'one', 'acme/2': 'two', 'acme/large': 'x'.repeat(700_000), 'bolt/1': 'other' }
  for (const [room, note] of Object.entries(notes)) await perform(room, 'note', note)
  await node.takeBase()
  const { index: intact } = await node.status()
  for (const room of Object.keys(notes)) await perform(room, 'clear')
  await perform('acme/new', 'note', 'new')
  await node.close()

  const wanted = { ...first, ...backup, index: intact, prefix: 'acme/' }
  assert.deepEqual((await conflux.readBackup(wanted)).state['acme/2'], { notes: ['two'] })
  const some = await conflux.readBackup({ ...wanted, prefix: ['acme/1', 'acme/2'], room: 'bolt/1' })
  assert.deepEqual(Object.keys(some.state), ['acme/1', 'acme/2', 'bolt/1'])
  await conflux.readBackup({ ...wanted, output: at('acme.jsonl') })

  node = conflux({ ...second, ...options })
  await until('the upgrade', () => perform('bolt/1', 'ping').catch(() => false))
  const { host, port } = await node.listen()
  const command = (...words) => run(process.execPath, [PROGRAM, ...words, '--at', `${host}:${port}`])
  async function put(file) {
    const { stdout } = await command('import', at(file), '--dry-run')
    await command('import', at(file), '--tested-on', stdout.trim().split(' ').at(-1))
  }

  await put('acme.jsonl')
  for (const room of ['acme/1', 'acme/2', 'acme/large'])
    assert.deepEqual(await notesOf(room), [notes[room].toUpperCase()], room)
  assert.deepEqual([await notesOf('acme/new'), await notesOf('bolt/1')], [[], []])
  await perform('acme/1', 'note', 'later')
  assert.deepEqual(await notesOf('acme/1'), ['ONE', 'later'])

  await put('acme.jsonl.undo')
  assert.deepEqual([await notesOf('acme/new'), await notesOf('acme/large')], [['NEW'], []])
  assert.equal((await node.resetTime()).ahead, 0)
})

test('a corrected `Date` shifts only the present', async () => {
  const script = `
    const earlier = new Date(5)
    const before = Date.now()
    require(${JSON.stringify(SERVER_DATE)}).correctDate(-3_600_000)
    class Day extends Date {}
    const readings = [Date.now(), new Date().getTime(), new Day().getTime(), Date.parse(Date())]
    console.log(JSON.stringify({
      hours: readings.map((ms) => Math.round((ms - before) / 3_600_000)),
      isDate: [earlier instanceof Date, earlier.constructor === Date, new Day() instanceof Day],
      fixed: [new Date(5).getTime(), Date.UTC(1970)],
    }))`
  const { stdout } = await run(process.execPath, ['-e', script])
  assert.deepEqual(JSON.parse(stdout), { hours: [-1, -1, -1, -1], isDate: [true, true, true], fixed: [5, 0] })
})

test('`Temporal.Now` and `Intl` follow a corrected `Date`', async () => {
  // The machine's clock is first corrected to noon of 3 February 2001 in UTC, and then found to be right.
  const script = `
    const { correctDate } = require(${JSON.stringify(SERVER_DATE)})
    const { Now } = Temporal
    const years = new Intl.DateTimeFormat('en', { year: 'numeric' })
    const machineYear = years.format()
    correctDate(Date.UTC(2001, 1, 3, 12) - Date.now())
    const { format } = years
    const corrected = {
      instant: Now.instant().toString().slice(0, 13),
      zoned: [Now.timeZoneId(), Now.zonedDateTimeISO().hour, Now.zonedDateTimeISO('UTC').hour],
      plain: [Now.plainDateISO(), Now.plainDateTimeISO().year, Now.plainTimeISO().hour],
      present: [years.format(), format(undefined), years.formatToParts()[0].value, Intl.DateTimeFormat('en').format()],
      given: [format(0), years.formatToParts(0)[0].value, format(Temporal.PlainDate.from('1999-01-01'))],
    }
    correctDate(0)
    const isRestored = [format(), String(Now.plainDateISO().year)].map((year) => year === machineYear)
    console.log(JSON.stringify({ ...corrected, isRestored }))`
  const { stdout } = await run(process.execPath, ['-e', script], {
    env: { ...process.env, TZ: 'Asia/Tokyo' },
  })
  assert.deepEqual(JSON.parse(stdout), {
    instant: '2001-02-03T12',
    zoned: ['Asia/Tokyo', 21, 12],
    plain: ['2001-02-03', 2001, 21],
    present: ['2001', '2001', '2001', '2/3/2001'],
    given: ['1970', '1970', '1999'],
    isRestored: [true, true],
  })
})

test('the process of a job gets the corrected `Date`', async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-job-'))
  t.after(() => fs.rmSync(directory, { recursive: true }))
  const entry = path.join(directory, 'server.mjs')
  fs.writeFileSync(
    entry,
    `export const year = globalThis[Symbol.for('conflux.jobs')].add(async () => new Date().getFullYear())`,
  )
  const script = `
    const { withJobs } = require(${JSON.stringify(path.join(__dirname, '../bin/server-jobs.js'))})
    const entry = ${JSON.stringify(entry)}
    require(${JSON.stringify(SERVER_DATE)}).correctDate(Date.UTC(2001, 1, 3) - Date.now())
    withJobs(entry, async () => require(entry))
      .then(({ module }) => module.year(null, { memoryMb: 512, ms: 60_000 }))
      .then((year) => console.log(JSON.stringify(year)))`
  const { stdout } = await run(process.execPath, ['-e', script])
  assert.equal(JSON.parse(stdout), 2001)
})
