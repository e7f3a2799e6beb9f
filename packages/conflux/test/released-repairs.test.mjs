// Tests that this version continues the data of 4497170c, the first release with holds, imports of rooms, shared texts and contracts.
// `released/4497170c/README.md` describes that data.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import http from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { fileURLToPath, pathToFileURL } from 'node:url'
import conflux from 'conflux'
import { eventually, freePort } from 'conflux/testing'
import { connect } from 'conflux/users'
import { keyValue, offline } from 'conflux/users/offline'
import { provide } from 'conflux/yjs'
import { WebSocket } from 'ws'
import * as Y from 'yjs'
import { BY_NODE, TIMEOUT_MS } from './programs.mjs'
import { KEEP, Node, Released, WAIT, assertIncludes, assertSame, jsonLines } from './released.mjs'
import { rooms as CARTS } from './released/4497170c/inside.mjs'

const releasedPath = (name) => fileURLToPath(new URL(`released/4497170c/${name}`, import.meta.url))
const released = (name) => fs.readFileSync(releasedPath(name))

/** The states and answers that the release gave. */
const EXPECTED = JSON.parse(released('expected.json'))
const END = EXPECTED.moments.end.state

const NEW_CLIENT = { connect, keyValue, offline, provide }

/** A temporary directory with a copy of the cluster's data, and the release's client. */
class Sample extends Released {
  /** The id and the idempotency key of each effect `reply` that the webhook has received. */
  replies = []

  constructor(t, archives = ['firm.tar.xz', 'firm-keep.tar.xz', 'client.tar.gz']) {
    const files = Object.fromEntries(['keep-key.txt', 'server.js'].map((name) => [name, released(name)]))
    super(t, { ...files, 'package.json': '{ "type": "module" }' })
    this.link('conflux', 'yjs')
    for (const name of archives) execFileSync('tar', ['-xf', releasedPath(name), '-C', this.directory])
  }

  text = (name) => this.read(name).toString()
  contract = (version) => JSON.parse(this.text(`scripts/firm-${version}.contract.json`))

  /** Returns the exports of the release's client. `http` has those of `conflux/users/http`. */
  async oldClient() {
    const load = (name) => import(pathToFileURL(path.join(this.directory, 'client', `${name}.js`)))
    const modules = await Promise.all(['users', 'users-offline', 'yjs'].map(load))
    return Object.assign({ http: await load('users-http') }, ...modules)
  }

  /** Returns the flags that send the effects `reply` to a webhook. */
  async webhook() {
    const server = http.createServer(async (request, response) => {
      // A node that the test stops may leave a request incomplete.
      const body = await json(request).catch(() => null)
      if (body === null) return
      this.replies.push([body.data.id, request.headers['webhook-id']])
      response.end(JSON.stringify(`the reply to ${body.data.id}`))
    })
    return ['--effect', `reply=http://127.0.0.1:${await this.listen(server)}/hook`]
  }
}

/** The nodes of the application, with the release's options. */
class Firm {
  /**
   * `ids` names the members, and `running` those that start. `data` is the prefix of their directories.
   * With the package's variables in `env`, a script is bundled again, and so counts as new code.
   */
  static async start(
    sample,
    { version = 3, ids = ['a'], running = ids, data = '', flags = [], env = {} } = {},
  ) {
    const members = await Promise.all(ids.map(async (id) => new Node(id, await freePort(3))))
    const firm = Object.assign(new Firm(), { sample, version, data, env })
    firm.nodes = members.filter(({ id }) => running.includes(id))
    firm.flags = ['--history', '500MB', '--audit', '--rooms-awake', '4', '--guests', ...flags]
    firm.flags.push('--peers', members.map((node) => `${node.id}=${node.peerAddress}`).join(','))
    firm.flags.push('--cluster-size', `${ids.length}`)
    if (ids.length > 1) firm.flags.push('--election-timeout-min', '2s', '--election-timeout-max', '3s')
    await firm.#startNodes()
    return firm
  }

  get node() {
    return this.nodes[0]
  }

  get url() {
    return `http://${this.node.usersAddress}`
  }

  async restart(moreFlags) {
    await Promise.all(this.nodes.map((node) => node.program.stop('SIGTERM')))
    this.flags.push(...moreFlags)
    await this.#startNodes()
  }

  /** Runs a command against the nodes, and returns its status and all its output. */
  async try(args, nodes = this.nodes) {
    const at = nodes.map(({ address }) => `http://${address}`).join(',')
    const program = this.sample.start([...args, '--at', at], { env: this.env })
    return { status: await program.ended, stdout: program.stdout, log: program.log }
  }

  /** Like `try`, for a command that must succeed. */
  async run(args, nodes) {
    const result = await this.try(args, nodes)
    assert.equal(result.status, 0, `${args.join(' ')}\n${result.log}\n${this.node.program.log.slice(-2000)}`)
    return result
  }

  /** Imports an export after its dry run, and returns the output of that run. */
  async import(file, ...flags) {
    const { stdout } = await this.try(['import', file, '--dry-run', ...flags])
    const [, digest] = /--tested-on (\w+)\s*$/.exec(stdout) ?? assert.fail(stdout)
    await this.run(['import', file, '--tested-on', digest, ...flags])
    return stdout
  }

  perform = (room, method, args = [], more = {}) =>
    this.node.request('/perform', { room, method, args, ...more })

  /** Returns a page of a client, which the test closes. */
  page(client, options) {
    const page = client.connect(this.url, { WebSocket, timeout: TIMEOUT_MS, onError() {}, ...options })
    this.sample.after(page.close)
    return page
  }

  #startNodes() {
    const start = (node) => {
      const own = ['--data', this.data + node.id, '--users', node.usersAddress]
      return node.start(this.sample, `scripts/firm-${this.version}.js`, [...this.flags, ...own], this.env)
    }
    return Promise.all(this.nodes.map(start))
  }
}

// Rooms

/** Replaces each long text and each long list `lines` by its length and hash, as `expected.json` does. */
const brief = (value) => JSON.parse(JSON.stringify(value, shorten))

function shorten(key, part) {
  if (typeof part !== 'string' && key !== 'lines') return part
  const text = JSON.stringify(part)
  if (text.length <= 300) return part
  return `${text.length} characters, sha256 ${createHash('sha256').update(text).digest('hex').slice(0, 32)}`
}

const only = (rooms, ...prefixes) =>
  Object.fromEntries(Object.entries(rooms).filter(([room]) => prefixes.some((it) => room.startsWith(it))))

const roomsInExport = (text) =>
  Object.fromEntries(jsonLines(text).flatMap(({ room, state }) => (room ? [[room, state]] : [])))

/** Returns the rooms as a deploy of a version must leave them. */
function migrated(rooms, version) {
  const migrate = (state) =>
    state.labels ? { ...state, labels: state.labels.map((label) => `${label} v${version}`) } : state
  return Object.fromEntries(Object.entries(rooms).map(([room, state]) => [room, migrate(state)]))
}

function assertRooms(rooms, expected, context) {
  assert.deepEqual(Object.keys(rooms).toSorted(), Object.keys(expected).toSorted(), context)
  for (const [room, state] of Object.entries(rooms))
    assertSame(brief(state), expected[room], `${context}: ${room}`)
}

/** Returns all rooms of a node, once it has caught up. */
async function roomsOf(node) {
  await eventually(() => node.state('board/none'), WAIT)
  return node.rooms()
}

const sorted = (rows) => rows.map((row) => JSON.stringify(row)).toSorted()

/** Asserts that a node's tables have the rows of these rooms. */
async function assertTables(node, rooms) {
  const boards = Object.entries(only(rooms, 'board/'))
  const rowsByStatement = {
    'select room, position, id, title from items': boards.flatMap(([room, { items }]) =>
      items.map(({ id, title }, position) => [room, position, id, title]),
    ),
    'select room, position, value from labels': boards.flatMap(([room, { labels }]) =>
      labels.map((label, position) => [room, position, label]),
    ),
  }
  for (const [sql, expected] of Object.entries(rowsByStatement)) {
    const { rows } = await eventually(() => node.ask('/sql', { sql }), WAIT)
    assert.deepEqual(sorted(rows), sorted(expected), sql)
  }
}

async function assertRoomsAndTables(node, expected) {
  const rooms = await roomsOf(node)
  assertRooms(rooms, expected, `at ${node.id}`)
  await assertTables(node, rooms)
}

/** Asserts that `log --json` has printed the calls that the release listed. */
function assertCalls(output, expected, context) {
  const lines = brief(jsonLines(output))
  assert.equal(lines.length, expected.length, context)
  for (const [position, line] of expected.entries()) {
    const { history: _history, duration_us: _duration, console: _console, ...fields } = line
    assertIncludes(lines[position], fields, context)
  }
}

// Pages

/** Opens a shared text on a page of its own, and waits until it is loaded. */
async function openText(firm, client, room) {
  const doc = new Y.Doc()
  const errors = []
  const page = firm.page(client)
  const provider = client.provide(page.room(room), doc, { onError: (error) => errors.push(error) })
  await firm.sample.until(() => provider.status() === 'ready')
  const content = () => brief({ delta: doc.getText('text').toDelta(), meta: doc.getMap('meta').toJSON() })
  const close = () => {
    provider.close()
    page.close()
    assert.deepEqual(errors, [])
  }
  return { doc, provider, content, close }
}

/** A page loads each text, and edits one. A second page must see the same. Returns the edited content. */
async function checkTexts(firm, client, secondClient = client) {
  for (const [room, expected] of Object.entries(EXPECTED.texts)) {
    const text = await openText(firm, client, room)
    assertSame(text.content(), expected, room)
    text.close()
  }
  const writer = await openText(firm, client, 'doc/notes')
  writer.doc.getText('text').insert(0, 'New. ')
  await firm.sample.until(writer.provider.isSaved)
  const reader = await openText(firm, secondClient, 'doc/notes')
  await eventually(() => assertSame(reader.content(), writer.content(), 'the edited text'), WAIT)
  for (const text of [writer, reader]) text.close()
  return writer.content()
}

function noNetwork() {
  throw new Error('there is no network')
}

/** Opens a copy of the release's device, and its stored view. */
function openDevice(firm, client, contract, Socket) {
  const records = new Map(Object.entries(EXPECTED.device.records))
  const storage = client.keyValue({
    getItem: (key) => records.get(key) ?? null,
    setItem: (key, text) => void records.set(key, text),
    removeItem: (key) => void records.delete(key),
  })
  const settings = {
    user: () => null,
    contract,
    views: ['board/items'],
    methods: { 'board/add': {} },
    storage,
  }
  const page = firm.page(client, { WebSocket: Socket, offline: client.offline(settings) })
  return { page, view: page.room('board/device').view('items') }
}

/** The device shows its stored value without a network, and sends its waiting call once when it has one. */
async function checkDevice(firm, client) {
  const { sample } = firm
  const { value } = EXPECTED.device
  // The page with a contract that the value does not fit opens first, so it has read the value before the others show it.
  const stricter = JSON.parse(JSON.stringify(sample.contract(3)).replaceAll('"todo"', '"open"'))
  const contracts = [stricter, sample.contract(3), sample.contract(4)]
  const devices = contracts.map((contract) => openDevice(firm, client, contract, noNetwork))
  const shown = () => devices.map(({ page, view }) => [page.outbox.waiting.length, view.get()])
  await eventually(
    () =>
      assertSame(
        shown(),
        [undefined, value, value].map((it) => [1, it]),
        'offline',
      ),
    WAIT,
  )
  for (const { page } of devices) page.close()

  const { page, view } = openDevice(firm, client, sample.contract(3), WebSocket)
  await view.ready()
  await sample.until(() => page.outbox.waiting.length === 0 && view.get().length > 1)
  const [{ owner }] = value
  assert.deepEqual(
    view.get().map((item) => [item.id, item.owner]),
    [
      ['1', owner],
      ['2', owner],
    ],
  )
  assert.deepEqual(page.outbox.failed, [])
  page.close()
}

async function assertTimeIsRight(stamp) {
  const before = Date.now()
  const time = await stamp()
  assert.ok(before - 60_000 < time && time < Date.now() + 60_000, `the cluster's time is ${time}`)
}

/** The release's clients get the same answers as before, and can make calls. */
async function checkOldClients(firm) {
  const client = await firm.sample.oldClient()
  const page = firm.page(client)
  const server = client.http.connect(firm.url, { timeout: TIMEOUT_MS })
  for (const { room, name, args, value } of EXPECTED.views)
    for (const asker of [page, server])
      assertSame(await asker.room(room).query(name, args), value, `${name} of ${room}`)
  await assertTimeIsRight(() => page.room('board/acme/same').perform('stamp'))
  assert.equal(await server.room('board/http').perform('add', ['1', 'one']), 1)
  page.close()
  await checkTexts(firm, client)
  await checkDevice(firm, client)
}

// Open work

/** The effect `open` gets its third attempt, and `last` gets none. The stored parts stay. */
async function checkReplies(firm, newParts = []) {
  const { finished, open, last } = END['board/chat'].replies
  const replies = {
    finished,
    open: { begun: [1, 2, 3], parts: [...open.parts, ...newParts], outcome: 'the reply to open' },
    last: { ...last, outcome: 'error' },
  }
  const expected = { ...END['board/chat'], $conflux: undefined, replies }
  await eventually(async () => assertSame(await firm.node.state('board/chat'), expected, 'the replies'), WAIT)
}

async function checkHolds(firm) {
  const check = async (room) => {
    const call = room.startsWith('doc/') ? ['yjsPush', ['AAA=']] : ['stamp', []]
    const { answer } = await firm.perform(room, ...call, { request_id: room })
    assert.equal(answer.error?.code, 'never_proposed', `${room} is held`)
  }
  await Promise.all(['board/held/1', 'board/held/new', 'doc/held', 'board/bolt/4'].map(check))
}

/** Finishes the stopped import with its old digest, or undoes it. */
async function endImport(firm, isUndone) {
  const { sample } = firm
  const undo = sample.text('bolt.jsonl.undo')
  let expected = only(EXPECTED.moments['before the stopped import'].state, 'board/bolt/')
  if (isUndone) await firm.import('bolt.jsonl.undo')
  else {
    await firm.run(['import', 'bolt.jsonl', '--tested-on', EXPECTED.digest])
    assert.ok(sample.text('bolt.jsonl.undo') === undo, 'the undo file has changed')
    expected = brief(roomsInExport(sample.text('bolt.jsonl')))
  }
  assertRooms(only(await roomsOf(firm.node), 'board/bolt/'), expected, 'after the import')
  assert.equal((await firm.perform('board/bolt/4', 'stamp')).status, 200)
}

/** The held timers have waited, and run after the release. */
async function releaseTimers(firm) {
  const held = ['board/held/', 'doc/held']
  assertRooms(only(await roomsOf(firm.node), ...held), only(END, ...held), 'under the hold')
  await firm.run(['rooms', '--release', '--prefix', 'board/held/', '--rooms', 'held.txt'])
  await eventually(async () => {
    const board = { ...END['board/held/1'], rung: ['overdue'], $conflux: undefined }
    assertSame(await firm.node.state('board/held/1'), board, 'the released board')
    const { yjs, $conflux } = await firm.node.state('doc/held')
    assert.deepEqual(yjs.blobs, {})
    assert.match(JSON.stringify($conflux), /"yjsCompact"/)
  }, WAIT)
}

/** An export of version 1 is migrated twice. Returns the output of the dry run. */
async function importOldExport(firm) {
  await firm.perform('board/acme/big', 'damage')
  const plan = await firm.import('acme.jsonl')
  const exported = only(EXPECTED.moments['before the wrong clock'].state, 'board/acme/')
  assertRooms(
    only(await roomsOf(firm.node), 'board/acme/'),
    migrated(migrated(exported, 2), 3),
    'the old export',
  )
  return plan
}

/** The stored contract refuses a new status, and accepts an optional field. */
async function deploy(firm, extension = 'js') {
  const breaking = await firm.try(['upgrade', `scripts/firm-breaking.${extension}`, '--dry-run'])
  assert.equal(breaking.status, 1, breaking.log)
  assert.match(breaking.log, /board\/items.*status/)
  const before = brief(await roomsOf(firm.node))
  const { log } = await firm.run(['upgrade', `scripts/firm-4.${extension}`])
  assert.doesNotMatch(log, /would break|no contract/)
  await assertRoomsAndTables(firm.node, migrated(before, 4))
}

/** Asserts the last state. Without a webhook and a server file no effect runs, and all overdue timers are held, so nothing has changed. */
async function checkEnd(firm) {
  assert.ok((await firm.node.ask('/status')).format_level >= EXPECTED.formatLevel)
  for (const node of firm.nodes) await assertRoomsAndTables(node, END)
  await checkHolds(firm)
}

async function finishOpenWork(firm, { releaseEffects = [], isImportUndone = false } = {}) {
  await endImport(firm, isImportUndone)
  await firm.restart([...(await firm.sample.webhook()), ...releaseEffects])
  await checkReplies(firm)
  assert.deepEqual(firm.sample.replies, [['open', EXPECTED.effectKey]])
  await releaseTimers(firm)
}

test('the killed nodes of 4497170c continue as the same cluster, also for its clients', async (t) => {
  const sample = new Sample(t)
  const ids = ['a', 'b', 'c']
  for (const id of ids) sample.makeOriginal(id)
  const firm = await Firm.start(sample, { ids, flags: ['--keep', ...KEEP, '--keep-for', '36500d'] })
  await checkEnd(firm)
  for (const node of firm.nodes.slice(0, 2))
    for (const { args, lines } of EXPECTED.answers)
      assertCalls((await firm.run(args, [node])).stdout, lines, `${args.join(' ')} at ${node.id}`)

  await checkOldClients(firm)
  await firm.run(['upgrade', '--format-level'])
  await finishOpenWork(firm)
  assert.match(await importOldExport(firm), /warning:.*(reset|set back)/)
  await deploy(firm)
  await eventually(() => firm.run(['verify', ...KEEP, '--all']), WAIT)
})

test('a restored backup file of 4497170c continues, with the server functions and the client of this version', async (t) => {
  const sample = new Sample(t)
  fs.rmSync(path.join(sample.directory, 'a'), { recursive: true })
  const releaseEffects = await sample.prepare('restore', 'firm.backup')
  const firm = await Firm.start(sample, { env: BY_NODE })
  await checkEnd(firm)
  const oldClient = await sample.oldClient()
  const content = await checkTexts(firm, NEW_CLIENT, oldClient)
  await checkDevice(firm, NEW_CLIENT)

  await firm.restart(['--server', 'server.js', ...releaseEffects])
  await checkReplies(firm, ['attempt 3', 'é😀', 'open'])
  assert.deepEqual(jsonLines(sample.text('attempts.jsonl')), [
    { id: 'open', attempt: 3, key: EXPECTED.effectKey },
  ])
  await sample.until(async () => {
    const { yjs, derived } = await firm.node.state('doc/notes')
    return (
      yjs.base.seq === yjs.seq && Object.keys(yjs.blobs).length === 1 && derived.startsWith('New. Last. ')
    )
  })
  for (const client of [oldClient, NEW_CLIENT]) {
    const text = await openText(firm, client, 'doc/notes')
    assertSame(text.content(), content, 'the compacted text')
    text.close()
  }

  // This version derives the contracts again, and bundles the scripts.
  sample.link('typescript')
  for (const version of ['breaking', 4]) {
    fs.rmSync(path.join(sample.directory, `scripts/firm-${version}.contract.json`))
    const args = ['node_modules/conflux/bin/conflux.js', 'contract', `scripts/firm-${version}.ts`]
    await sample.command(args, { program: process.execPath })
  }
  await deploy(firm, 'ts')
})

test('a restored continuous backup of 4497170c continues, and undoes the stopped import', async (t) => {
  const sample = new Sample(t)
  fs.rmSync(path.join(sample.directory, 'a'), { recursive: true })
  const releaseEffects = await sample.prepare('restore', ...KEEP)
  const firm = await Firm.start(sample)
  await checkEnd(firm)
  await finishOpenWork(firm, { releaseEffects, isImportUndone: true })
})

// Node a has the stopped import in its log, and b in its snapshot. Node c has an earlier state.
for (const [id, version, moment] of [
  ['a', 3, 'end'],
  ['b', 3, 'end'],
  ['c', 2, 'repaired'],
]) {
  test(`the recovered directory ${id} of 4497170c continues`, async (t) => {
    const sample = new Sample(t, ['firm.tar.xz'])
    const own = ['--id', id, '--data', id, '--machine', 'sample']
    await sample.command(['recover', `scripts/firm-${version}.js`, ...own, '--moved', '--yes'])
    const firm = await Firm.start(sample, { version, ids: [id] })
    await assertRoomsAndTables(firm.node, EXPECTED.moments[moment].state)
    if (moment === 'end') await endImport(firm, false)
  })
}

test('the continuous backup of 4497170c verifies, and shows each moment', async (t) => {
  const sample = new Sample(t, ['firm-keep.tar.xz'])
  await sample.command(['verify', ...KEEP, '--all'])
  for (const [position, [name, { index, time, state }]] of Object.entries(EXPECTED.moments).entries()) {
    // The first two moments precede the reset of the time.
    const points = [['--index', `${index}`], ...(position > 1 ? [['--time', time]] : [])]
    for (const point of points) {
      const output = await sample.command([
        'state',
        '--from',
        ...KEEP,
        ...point,
        '--prefix',
        'board/',
        '--prefix',
        'doc/',
      ])
      assertRooms(roomsInExport(output), state, `${name}, by ${point[0]}`)
    }
  }
  for (const { room, lines } of EXPECTED.listed)
    assertCalls(await sample.command(['log', '--from', ...KEEP, '--json', '--room', room]), lines, room)
})

const AHEAD = EXPECTED.moments.ahead
const stampOf = (firm) => async () => (await firm.perform('board/clock', 'stamp')).answer.result

// Node a knows the jump from its log, and b from its snapshot.
for (const [position, id] of ['a', 'b'].entries()) {
  test(`node ${id} of 4497170c knows which actions have a time that is ahead`, async (t) => {
    const sample = new Sample(t, ['firm.tar.xz'])
    const running = ['a', 'b']
    for (const name of running) sample.makeOriginal(`ahead/${name}`)
    const firm = await Firm.start(sample, { version: 1, ids: ['a', 'b', 'c'], running, data: 'ahead/' })
    const node = firm.nodes[position]
    assertRooms(await roomsOf(node), AHEAD.state, 'ahead')
    const [actions] = /actions \d+ to \d+/.exec(EXPECTED.reset)
    // The leader may set the time back by itself before the command does.
    await sample.until(async () => {
      const command = await firm.try(['leader', 'reset-time'], [node])
      return [command, ...firm.nodes.map(({ program }) => program)].some(({ log }) => log.includes(actions))
    })
    await assertTimeIsRight(stampOf(firm))
  })
}

for (const source of [['ahead.backup'], [...KEEP, '--index', `${AHEAD.index}`]]) {
  test(`a cluster that is restored from ${source[0]} of 4497170c has the right time`, async (t) => {
    const sample = new Sample(t)
    fs.rmSync(path.join(sample.directory, 'a'), { recursive: true })
    await sample.prepare('restore', ...source)
    const firm = await Firm.start(sample, { version: 1 })
    assertRooms(await roomsOf(firm.node), AHEAD.state, 'restored')
    await assertTimeIsRight(stampOf(firm))
  })
}

test('the incident of 4497170c replays', async (t) => {
  const sample = new Sample(t, ['firm.tar.xz'])
  const { state } = JSON.parse(await sample.command(['replay', 'firm.incident', '--state']))
  assertRooms(
    state,
    Object.fromEntries(EXPECTED.replayed.map((room) => [room, END[room]])),
    'the awake rooms',
  )
})

test('a new cluster imports an export of 4497170c, with texts, timers and open effects', async (t) => {
  const sample = new Sample(t)
  const firm = await Firm.start(sample, { data: 'new-' })
  await firm.import('moved.jsonl', '--release-effects')
  const moved = ['doc/notes', 'board/chat']
  assertRooms(only(await roomsOf(firm.node), ...moved), only(END, ...moved), 'moved')
  await eventually(
    async () => assert.deepEqual((await firm.node.state('board/held/1')).rung, ['overdue']),
    WAIT,
  )
  await firm.restart(await sample.webhook())
  await checkReplies(firm)
  assert.deepEqual(sample.replies, [['open', EXPECTED.effectKey]])
})

/** The ways to open the data of the node inside Node. Each returns the result of its recovery, if it has one. */
const OPENINGS = {
  'in place': (sample) => sample.makeOriginal('inside/a'),
  'after a recovery': (_, options) => conflux.recover({ ...options, moved: true }),
  'from its backup file': ({ directory }, options) => {
    fs.rmSync(options.disk, { recursive: true })
    return conflux.restore({ ...options, backup: path.join(directory, 'inside/inside.backup') })
  },
  'from its continuous backup': ({ directory }, options) => {
    fs.rmSync(options.disk, { recursive: true })
    const [keep, keepKeyFile] = ['inside/keep', 'keep-key.txt'].map((name) => path.join(directory, name))
    return conflux.restore({ ...options, keep, keepKeyFile })
  },
}

for (const [name, open] of Object.entries(OPENINGS)) {
  test(`a node inside Node of 4497170c continues ${name}`, async (t) => {
    const expected = JSON.parse(released('inside-expected.json'))
    const sample = new Sample(t, ['inside.tar.xz'])
    const options = {
      rooms: CARTS,
      id: 'a',
      disk: path.join(sample.directory, 'inside/a'),
      machine: 'sample',
      roomsAwake: 2,
      clusterSize: 1,
      channel: { name: 'memory', channelName: sample.directory },
    }
    const recovery = await open(sample, options)
    const keys = []
    const pay = async (_, { key, progress }) => {
      keys.push(key)
      progress('begun')
      return 'paid'
    }
    const node = conflux({
      ...options,
      runEffects: { pay },
      ...(recovery && { releaseEffects: recovery.generation }),
    })
    try {
      await node.ready()
      // The overdue timer runs, and the open effect gets its second attempt.
      await eventually(async () => {
        const { index } = await node.status()
        for (const [room, state] of Object.entries(expected.states))
          assertSame((await node.stateAt(index, { room })).state, state, room)
      }, WAIT)
      assert.deepEqual(keys, [expected.key])
      assert.deepEqual(await node.room('cart/1').view('titles', [], { caller: 'anna' }), expected.titles)
      assert.equal(await node.room('cart/3').perform('add', ['new']), expected.next)
    } finally {
      await node.close()
    }
  })
}
