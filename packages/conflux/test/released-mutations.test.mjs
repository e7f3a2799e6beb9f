// Tests that this version continues the data of a5ee91b8, the first release with mutations, offline calls and imports.
// `released/a5ee91b8/README.md` describes that data.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHmac } from 'node:crypto'
import fs from 'node:fs'
import http from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { directoryStore, signedLinks } from 'conflux/files'
import { eventually, freePort } from 'conflux/testing'
import { connect } from 'conflux/users'
import { keyValue, offline } from 'conflux/users/offline'
import { WebSocket } from 'ws'
import { BY_NODE, TIMEOUT_MS } from './programs.mjs'
import { KEEP, Node, Released, WAIT, assertIncludes, assertSame, jsonLines } from './released.mjs'

const releasedPath = (name) => fileURLToPath(new URL(`released/a5ee91b8/${name}`, import.meta.url))
const released = (name) => fs.readFileSync(releasedPath(name))

/** The states and answers that the release gave. */
const EXPECTED = JSON.parse(released('expected.json'))

/** The user and the storage of each device, by its name. */
const DEVICES = JSON.parse(released('devices.json'))

const ISSUER = { iss: 'https://login.example', aud: 'lists' }
const LINK_SECRET = 'this-is-the-public-link-secret-of-the-sample-data'

const DAY_MS = 86_400_000

/** A temporary directory with a copy of the scripts, the keys and some of the archives. */
class Sample extends Released {
  constructor(t, ...archives) {
    const files = ['lists-1.js', 'lists-2.js', 'lists-3.js', 'issuer-key.txt', 'keep-key.txt']
    super(t, Object.fromEntries(files.map((name) => [name, released(name)])))
    for (const name of archives)
      execFileSync('tar', ['-xzf', releasedPath(`${name}.tar.gz`), '-C', this.directory])
  }
}

// Nodes

/** Receives the effects `mail`. Returns their URL, and the idempotency keys that have arrived for each recipient. */
async function receiveMail(sample) {
  const keys = new Map()
  const server = http.createServer(async (request, response) => {
    // A node that the test stops may leave a request incomplete.
    const body = await json(request).catch(() => null)
    if (body === null) return
    const { to } = body.data
    keys.set(to, new Set(keys.get(to)).add(request.headers['webhook-id']))
    response.end(JSON.stringify({ sent: to }))
  })
  return { url: `http://127.0.0.1:${await sample.listen(server)}`, keys }
}

/** Starts a cluster of the lists with the release's options. Each node's directory is named after its id. */
async function startLists(sample, moreFlags, { script = 'lists-2.js', ids = ['a'] } = {}) {
  const mail = await receiveMail(sample)
  const nodes = await Promise.all(ids.map(async (id) => new Node(id, await freePort(3))))

  const flags = ['--history', '500MB', '--audit', '--rooms-awake', '6', ...moreFlags]
  flags.push('--peers', nodes.map((node) => `${node.id}=${node.peerAddress}`).join(','))
  flags.push('--cluster-size', `${nodes.length}`)
  flags.push('--election-timeout-min', '1s', '--election-timeout-max', '2s')
  flags.push('--effect', `mail=${mail.url}`)
  flags.push(
    '--guests',
    '--issuer',
    `login=${ISSUER.iss} aud=${ISSUER.aud}`,
    '--issuer-key',
    'issuer-key.txt',
  )
  await Promise.all(
    nodes.map((node) =>
      node.start(sample, script, [...flags, '--data', node.id, '--users', node.usersAddress]),
    ),
  )
  const at = ['--at', nodes.map((node) => node.address).join(',')]
  return { sample, nodes, node: nodes[0], at, mailKeys: mail.keys }
}

// States, timers and effects

/** Returns the rooms at a moment, which is stored as its difference from the last state. */
function roomsAt({ version, differs }) {
  const rooms = structuredClone(EXPECTED.state)
  if (version === 1) for (const state of Object.values(rooms)) delete state.migrations
  return Object.fromEntries(Object.entries({ ...rooms, ...differs }).filter(([, state]) => state !== null))
}

/**
 * Predicts the rooms after each open effect has ended and each due timer has fired once, as the scripts' mutations
 * `mailed` and `ring` define it. Also returns the recipients of all those effects.
 */
function finishOpenWork(storedRooms) {
  const rooms = structuredClone(storedRooms)
  const recipients = []
  for (const state of Object.values(rooms)) {
    const work = state.$conflux
    if (work === undefined) continue

    const effects = Object.values(work.effects)
    for (const id of work.order.filter((timer) => work.timers[timer].time <= Date.now())) {
      const [, target] = work.timers[id].args
      state.rung.push(id)
      effects.push({ args: { to: `rung ${id}` }, done: 'mailed' })
      if (target) rooms[target].tags[`rung ${id}`] = true
      delete work.timers[id]
    }
    for (const { args, done } of effects) {
      recipients.push(args.to)
      if (done) state.outcomes.push([args.to, { sent: args.to }])
    }

    const order = work.order.filter((id) => id in work.timers)
    if (order.length === 0) delete state.$conflux
    else Object.assign(work, { order, effects: {}, effectCount: 0 })
  }
  return { rooms, recipients }
}

/** Effects end in any order, so this sorts their outcomes. */
const comparable = (state) => ({ ...state, outcomes: state.outcomes?.toSorted() })

async function assertRooms(node, expected) {
  const rooms = await node.rooms()
  assert.deepEqual(Object.keys(rooms), Object.keys(expected))
  for (const [room, state] of Object.entries(rooms))
    assertSame(comparable(state), comparable(expected[room]), `${room} at node ${node.id}`)
}

async function assertOpenWorkEnds({ node, nodes, mailKeys }, storedRooms) {
  const { rooms, recipients } = finishOpenWork(storedRooms)
  // Reading all rooms is expensive, so the waits read only the rooms with open work.
  for (const room of Object.keys(rooms).filter((name) => storedRooms[name].$conflux)) {
    const hasFinished = async () =>
      assertSame(comparable(await node.state(room)), comparable(rooms[room]), room)
    await eventually(`the timers and effects of ${room}`, hasFinished, WAIT)
  }
  for (const member of nodes) await assertRooms(member, rooms)

  assert.deepEqual([...mailKeys.keys()].toSorted(), recipients.toSorted())
  for (const [to, keys] of mailKeys) {
    assert.equal(keys.size, 1, `the keys of the effect "${to}"`)
    if (to in EXPECTED.openEffectKeys) assert.deepEqual([...keys], [EXPECTED.openEffectKeys[to]])
  }
}

/** Repeats the calls that had request ids. The first `mayForget` calls may have lost their results, but must not run again. */
async function assertRetriesGetResults({ node, nodes }, mayForget) {
  const before = await node.rooms()
  for (const [nth, { room, method, args, more, ...first }] of EXPECTED.once.entries()) {
    const retry = await nodes[nth % nodes.length].request('/perform', { room, method, args, ...more })
    if (nth < mayForget && retry.answer.error?.code === 'forgotten') continue
    assert.equal(retry.status, first.status, `${more.request_id}: ${JSON.stringify(retry.answer)}`)
    assertIncludes(retry.answer, first.answer, more.request_id)
  }
  await assertRooms(node, before)
}

// Tables and history

async function assertRows(node, sql, expected) {
  // A node refuses statements while it builds a table.
  const { rows } = await eventually(sql, () => node.ask('/sql', { sql }), WAIT)
  const [got, wanted] = [rows, expected].map((list) => list.map((row) => JSON.stringify(row)).toSorted())
  assert.deepEqual(got, wanted)
}

/** Asserts that every row of both tables follows from the states. */
async function assertTables(node, itemColumns = ['id', 'title', 'owner']) {
  const items = []
  const tags = []
  for (const [room, state] of Object.entries(await node.rooms())) {
    if (!room.startsWith('list/')) continue
    for (const [position, item] of state.items.entries())
      items.push([room, position, ...itemColumns.map((column) => item[column])])
    // An object's columns come from its fields, and no tag has a field `value`.
    for (const [tag, value] of Object.entries(state.tags))
      tags.push([room, tag, value?.constructor === Object ? null : value])
  }
  await assertRows(node, `select room, position, "${itemColumns.join('", "')}" from items`, items)
  await assertRows(node, 'select room, tag, value from tags', tags)
}

async function assertSelects({ sample, node }) {
  const page = openDevice(sample, node.usersAddress, { user: null, records: {} })
  for (const { room, view, args, value } of EXPECTED.selects)
    assertSame(await page.room(room).query(view, args), value, `${view}(${args}) of ${room}`)
  page.close()
}

/** Only the leader had a call's duration and console, in memory. The extent of the history grows. */
const LOCAL_FIELDS = new Set(['history', 'duration_us', 'console'])

async function assertHistory(sample, node) {
  for (const { args, lines } of EXPECTED.answers) {
    const context = `${args.join(' ')} at node ${node.id}`
    const answers = jsonLines(await sample.command([...args, '--at', node.address]))
    assert.equal(answers.length, lines.length, context)
    for (const [nth, line] of lines.entries()) {
      const fields = Object.entries(line).filter(([name]) => !LOCAL_FIELDS.has(name))
      assertIncludes(answers[nth], Object.fromEntries(fields), context)
    }
  }
}

// Devices

function tokenOf(user) {
  const claims = { ...ISSUER, sub: user, exp: Math.floor((Date.now() + DAY_MS) / 1000) }
  const signed = [{ alg: 'HS256', typ: 'JWT' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${signed}.${createHmac('sha256', released('issuer-key.txt')).update(signed).digest('base64url')}`
}

/** The calls that could wait on the devices, with their predictions for the view `ids`. */
const WAITING_METHODS = {
  'list/add': { predict: (id) => ({ ids: (ids) => [...ids, id] }) },
  'list/move': { predict: (id) => ({ ids: (ids) => ids.filter((other) => other !== id) }) },
}

/** Opens a page on a new copy of a device's storage. */
function openDevice(sample, address, { user, records }) {
  const copy = new Map(Object.entries(records))
  const storage = keyValue({
    getItem: (key) => copy.get(key) ?? null,
    setItem: (key, text) => void copy.set(key, text),
    removeItem: (key) => void copy.delete(key),
  })
  const page = connect(`http://${address}`, {
    WebSocket,
    timeout: TIMEOUT_MS,
    token: user === null ? undefined : () => tokenOf(user),
    onError() {},
    offline: offline({
      user: () => user,
      version: '1',
      views: ['list/ids'],
      methods: WAITING_METHODS,
      storage,
    }),
  })
  sample.after(() => page.close())
  return page
}

/** Lets a device send its waiting calls. Returns why each failed call has failed, by the call's number. */
async function sendOutbox({ sample, node }, device) {
  const page = openDevice(sample, node.usersAddress, device)
  // The outbox is also empty until the storage is loaded.
  let isLoaded = false
  page.outbox.subscribe(() => {
    isLoaded ||= page.outbox.waiting.length > 0
  })
  await sample.until(() => isLoaded && page.outbox.waiting.length === 0)
  const failures = page.outbox.failed.map(({ args, error }) => [
    args[0],
    `${error.code}: ${error.reason ?? error.message}`,
  ])
  page.close()
  return Object.fromEntries(failures)
}

/** Returns the item that each call adds or moves. An added item's id is the number of its call. */
const itemIds = (calls) => calls.map((call) => call.args[0])

const LOCKED = 'rejected: the list is locked'
const FORGOTTEN = 'failed: forgotten'

/** Asserts that a device learns the outcomes of its calls, and that each call has taken effect at most once. */
async function assertDeviceSends(cluster, name) {
  const isFresh = name.startsWith('fresh')
  const failures = await sendOutbox(cluster, DEVICES[name])
  // The request ids of `old` have expired, and its receipt does not say why call 4 failed.
  const expected = isFresh ? {} : { 2: LOCKED, 4: name.startsWith('old') ? FORGOTTEN : LOCKED }
  assert.deepEqual(failures, expected, `the failed calls of ${name}`)

  // An older copy of the storage repeats the calls, which must change nothing.
  if (!isFresh) await sendOutbox(cluster, DEVICES[name])

  const ids = async (suffix) =>
    (await cluster.node.state(`list/${name}${suffix}`)).items.map((item) => item.id)
  assert.deepEqual(
    { name, list: await ids(''), other: await ids(' other'), target: await ids(' target') },
    { name, list: isFresh ? ['1', '2'] : ['3', '6', '7'], other: [], target: isFresh ? [] : ['1'] },
  )
}

async function assertDevicesSend(cluster) {
  await Promise.all(Object.keys(DEVICES).map((name) => assertDeviceSends(cluster, name)))
}

// The import, the continuous backup and the upgrade

async function assertImportResumes({ sample, node, at }) {
  const tallies = {}
  const rejectedLines = []
  for (const [nth, { room, args }] of jsonLines(sample.read('import.jsonl').toString()).entries()) {
    const [number] = args
    const { count, hash } = tallies[room] ?? { count: 0, hash: 0 }
    if (number % 100 === 0) rejectedLines.push({ line: nth + 1, outcome: 'rejected' })
    else tallies[room] = { count: count + 1, hash: (hash * 31 + number) % 1_000_003 }
  }

  const output = await sample.command(['import', 'import.jsonl', ...at], { status: 3 })
  const reports = jsonLines(output).map(({ line, outcome }) => ({ line, outcome }))
  assert.deepEqual(
    reports.toSorted((a, b) => a.line - b.line),
    rejectedLines,
  )
  // The hash shows a missing, repeated or reordered line.
  for (const [room, tally] of Object.entries(tallies)) assertSame(await node.state(room), tally, room)
}

/** Asserts that the backup reaches the state after the import, and that its old and new objects form one chain. */
async function assertBackupContinues({ sample, node, at }) {
  const room = 'tally/0'
  const imported = await node.state(room)
  async function hasImport() {
    const output = await sample.command(['state', '--from', ...KEEP, '--room', room])
    assertSame(JSON.parse(output).state, imported, room)
  }
  await eventually('the import in the backup', hasImport, WAIT)
  await eventually('a complete backup', () => sample.command(['verify', ...KEEP, '--all', ...at]), WAIT)
}

async function assertUpgrades({ sample, node, at }) {
  const rooms = await node.rooms()
  await sample.command(['upgrade', 'lists-3.js', ...at])
  for (const [room, state] of Object.entries(rooms)) if (room.startsWith('list/')) state.migrations = 2
  await assertRooms(node, rooms)

  const [item] = rooms['list/00'].items
  const moved = await node.ask('/perform', { room: 'list/00', method: 'move', args: [item.id, 'list/31'] })
  assert.equal(moved.result, item.title)
  await assertTables(node, ['id', 'title', 'owner', 'by'])
}

/** Runs the subtests that apply to every cluster that starts with the last state. */
async function testLastState(t, cluster, { mayForget = 0 } = {}) {
  await t.test('timers fire once, and effects end with their old keys', () =>
    assertOpenWorkEnds(cluster, EXPECTED.state),
  )
  await t.test('retries get their first results', () => assertRetriesGetResults(cluster, mayForget))
  await t.test('the rows follow from the states', () => assertTables(cluster.node))
  await t.test('selects and views give the released answers', () => assertSelects(cluster))
  await t.test('the devices send each waiting call once', () => assertDevicesSend(cluster))
}

const testUpgrade = (t, cluster) =>
  t.test('the next upgrade migrates each list once', () => assertUpgrades(cluster))

test('the killed nodes of a5ee91b8 continue as the same cluster', async (t) => {
  const sample = new Sample(t, 'lists-cluster', 'lists-tables', 'lists-keep', 'lists-files')
  const ids = ['a', 'b', 'c']
  for (const id of ids) sample.makeOriginal(id)
  const cluster = await startLists(sample, ['--keep', ...KEEP, '--keep-for', '36500d'], { ids })

  await testLastState(t, cluster)
  await t.test('each node has its history', async () => {
    for (const node of cluster.nodes) await assertHistory(sample, node)
  })
  await t.test('the killed import runs each line once', () => assertImportResumes(cluster))
  await t.test('the continuous backup gets the new calls', () => assertBackupContinues(cluster))
  await testUpgrade(t, cluster)
})

test('a recovered directory of a5ee91b8 continues', async (t) => {
  const sample = new Sample(t, 'lists-cluster', 'lists-tables')
  const cluster = await startLists(sample, await sample.prepare('recover', 'lists-2.js', '--moved', '--yes'))
  await testLastState(t, cluster)
  await testUpgrade(t, cluster)
})

test('a restored backup file of a5ee91b8 continues', async (t) => {
  const sample = new Sample(t, 'lists-files')
  const cluster = await startLists(sample, await sample.prepare('restore', 'lists.backup'))
  await testLastState(t, cluster)
  await testUpgrade(t, cluster)
})

test('a restored continuous backup of a5ee91b8 continues', async (t) => {
  const sample = new Sample(t, 'lists-keep')
  const cluster = await startLists(sample, await sample.prepare('restore', ...KEEP))
  // The first six request ids precede the newest base, and a base has no outcomes.
  await testLastState(t, cluster, { mayForget: 6 })
  await testUpgrade(t, cluster)
})

test('the continuous backup of a5ee91b8 verifies, and shows each moment', async (t) => {
  const sample = new Sample(t, 'lists-keep')
  await sample.command(['verify', ...KEEP, '--all'])
  for (const [name, moment] of Object.entries(EXPECTED.moments)) {
    // This room has an open effect, and differs at each moment.
    const room = 'list/13'
    const output = await sample.command(['state', '--from', ...KEEP, '--time', moment.time, '--room', room])
    assertSame(JSON.parse(output).state, roomsAt(moment)[room], name)
  }
})

for (const name of ['before the upgrade', 'after the upgrade']) {
  test(`the continuous backup of a5ee91b8 restores the moment ${name}`, async (t) => {
    const moment = EXPECTED.moments[name]
    const sample = new Sample(t, 'lists-keep')
    const release = await sample.prepare('restore', ...KEEP, '--time', moment.time)
    const cluster = await startLists(sample, release, { script: `lists-${moment.version}.js` })
    await assertOpenWorkEnds(cluster, roomsAt(moment))
    await assertTables(cluster.node)
  })
}

test('the incident of a5ee91b8 replays its patches', async (t) => {
  const sample = new Sample(t, 'lists-files')
  const { state } = JSON.parse(await sample.command(['replay', 'lists.incident', '--state']))
  for (const room of EXPECTED.replayed) assertSame(state[room], EXPECTED.state[room], room)

  const calls = await sample.command(['replay', 'lists.incident'])
  const count = (text) => calls.split(text).length - 1
  const operations = { keep: count('"op":"keep"'), before: count('"before":'), parts: count('"parts":') }
  assert.deepEqual(operations, EXPECTED.operations)
})

test('the devices of a5ee91b8 show their calls without a connection', async (t) => {
  const sample = new Sample(t)
  const unserved = `127.0.0.1:${await freePort()}`
  for (const [name, device] of Object.entries(DEVICES)) {
    const page = openDevice(sample, unserved, device)
    const view = page.room(`list/${name}`).view('ids', [])
    view.subscribe(() => {})
    // Call 5 moves the item 1. A fresh device has no stored value that it could predict from.
    const expected = name.startsWith('fresh')
      ? { waiting: ['1', '2'], failed: [], ids: undefined }
      : { waiting: ['3', '4', '1', '6', '7'], failed: ['2'], ids: ['3', '6', '7'] }
    const shown = () => ({
      waiting: itemIds(page.outbox.waiting),
      failed: itemIds(page.outbox.failed),
      ids: view.get(),
    })
    await eventually(`the storage of ${name}`, () => assert.deepEqual(shown(), expected), WAIT)
  }
})

test('the bundle of a5ee91b8 with time zones gives the same local times', async (t) => {
  const { stamps } = EXPECTED.zones.state
  const sample = new Sample(t, 'zones')
  sample.makeOriginal('zones/a')
  await sample.prepare('restore', 'zones/zones.backup')
  const [bundle] = fs.readdirSync(path.join(sample.directory, 'a/script'))

  async function assertLocalTimes(node) {
    const expected = { stamps, rung: [EXPECTED.zones.rung] }
    const hasRung = async () => assertSame((await node.ask('/state')).state, expected, 'the state')
    await eventually('the overdue timer', hasRung, WAIT)
    for (const [time, zone, local] of stamps) {
      const { result } = await node.ask('/perform', { method: 'format', args: [time, zone] })
      assert.equal(result, local)
    }
  }

  const original = new Node('a', await freePort(3))
  await t.test('in its directory', async () => {
    await original.start(sample, `a/script/${bundle}`, ['--data', 'zones/a', '--cluster-size', '1'])
    await assertLocalTimes(original)
  })

  await t.test('after a restore', async () => {
    const restored = new Node('a', await freePort(3))
    await restored.start(sample, `a/script/${bundle}`, ['--data', 'a', '--cluster-size', '1'])
    await assertLocalTimes(restored)
  })

  await t.test("after an upgrade to this package's bundle", async () => {
    // The added view makes the bundle differ, even if the package's time zones have not changed.
    const script = `${released('zones.js')}export const views = { rung: ({ state }) => state.rung }\n`
    sample.write({ 'package.json': '{ "type": "module" }', 'zones.js': script })
    sample.link('conflux')
    await sample.command(['upgrade', 'zones.js', '--at', original.address], { env: BY_NODE })
    await assertLocalTimes(original)
  })
})

test('a signed link of a5ee91b8 opens its file until it expires', async (t) => {
  const { url, text, signedAt } = EXPECTED.link
  const sample = new Sample(t, 'lists-files')
  const links = signedLinks(directoryStore(path.join(sample.directory, 'uploads')), { secret: LINK_SECRET })
  const open = (target, headers) => links.fetch(new Request(`http://127.0.0.1${target}`, { headers }))
  let now = signedAt + 5 * DAY_MS
  t.mock.method(Date, 'now', () => now)

  const file = await open(url)
  assert.equal(file.status, 200)
  assert.equal(await file.text(), text)
  assert.equal(file.headers.get('content-type'), 'image/png')
  assert.match(decodeURIComponent(file.headers.get('content-disposition')), /Grüße 1\.png/)

  const range = await open(url, { range: 'bytes=4-8' })
  assert.equal(await range.text(), text.slice(4, 9))

  const changed = await open(url.replace('image%2Fpng', 'image%2Fgif'))
  assert.equal(changed.status, 403)

  now = signedAt + 7 * DAY_MS
  const expired = await open(url)
  assert.equal(expired.status, 403)
})
