// The places where a container runs. Each subject has a cluster of its own, and the same three operations.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import { createRequire } from 'node:module'
import os from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { launch } from 'conflux/testing'
import { transformSync } from 'esbuild'
import '../open-http.js'

export const PACKAGE = fileURLToPath(new URL('../..', import.meta.url))

export const PROGRAM = path.join(PACKAGE, 'bin/conflux.js')

/** Long enough for a machine under load. No call is meant to time out. */
export const timeout = 60_000

/** The exports that make a container. */
export const EXPORTS = [
  'initialState',
  'mutations',
  'internalMutations',
  'methods',
  'reduce',
  'wake',
  'invariant',
  'sample',
  'views',
  'internal',
  'rooms',
  'effects',
  'present',
  'ended',
]

let clusters = 0

/** Loads the package in a directory. */
export function productAt(directory) {
  const require = createRequire(path.join(directory, 'package.json'))
  return { conflux: require('./lib'), connect: require('./cjs/store').connect }
}

/** Evaluates a container again, so that no two subjects share an object. */
export function containerOf(file) {
  const text = fs.readFileSync(file, 'utf8')
  const module = { exports: {} }
  const code = file.endsWith('.cjs')
    ? text
    : `'use strict';${transformSync(text, { loader: 'ts', format: 'cjs' }).code}`
  new Function('module', 'require', code)(module, createRequire(file))
  return Object.fromEntries(EXPORTS.map((name) => [name, module.exports[name]]))
}

/** `command` can name a Rust program, which has its own container. */
async function scriptCluster(
  file,
  more = [],
  command = [process.execPath, PROGRAM, 'node', file],
  data = `${file}.data-${(clusters += 1)}`,
) {
  const flags = [
    '--id',
    'a',
    '--cluster-size',
    '1',
    '--data',
    data,
    '--listen',
    '127.0.0.1:0',
    '--http',
    '127.0.0.1:0',
  ]
  const [program, ...args] = command
  const node = launch([...args, ...flags, ...more], { program })
  // The last line may be incomplete.
  const log = () => node.log.split('\n').slice(0, -1)
  function printedUrl({ isForUsers }) {
    const lines = log().filter((line) => /\busers\b/.test(line) === isForUsers)
    return /http:\/\/127\.0\.0\.1:\d+/.exec(lines.join('\n'))?.[0]
  }
  const url = await node.until("the operators' address", () => printedUrl({ isForUsers: false }))
  const usersUrl = more.includes('--users')
    ? await node.until("the users' address", () => printedUrl({ isForUsers: true }))
    : undefined
  return { url, usersUrl, log, close: () => node.stop('SIGTERM') }
}

function openNode({ conflux }, options) {
  return conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: `conformance ${(clusters += 1)}` },
    timeout,
    ...options,
  })
}

export async function nodeCluster(product, file, options) {
  const node = openNode(product, { ...containerOf(file), ...options })
  return { node, url: `http://127.0.0.1:${(await node.listen()).port}`, close: () => node.close() }
}

const jsonAt = async (url) => (await fetch(url)).json()

const stateAt = async (url) => (await jsonAt(`${url}/state`)).state

/** The reference: a script, through nothing but its HTTP routes. */
export async function script(file, flags, command, data) {
  const { url, usersUrl, log, close } = await scriptCluster(file, flags, command, data)
  async function perform(method, args, room) {
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ method, args, room }),
    }
    const { action, result, error } = await (await fetch(`${url}/perform`, request)).json()
    if (error) throw { ...error, ...error.rejection }
    if (result !== undefined) return result
    if (room === undefined || action === null) return action
    assert.equal(action.room, room)
    return action.parts ? (action.parts.find((part) => part.room === room)?.action ?? null) : action.action
  }
  return {
    perform,
    url,
    usersUrl,
    close,
    state: () => stateAt(url),
    rooms: async () => (await jsonAt(`${url}/rooms`)).rooms,
    status: () => jsonAt(`${url}/status`),
    log,
  }
}

/** A script that takes a snapshot and restarts before every 25th call. */
export async function restarting(_, file) {
  const open = () => script(file, undefined, undefined, `${file}.data-restarting`)
  let node = await open()
  let calls = 0
  async function perform(method, args) {
    if ((calls += 1) % 25 === 0) {
      const answer = await fetch(`${node.url}/snapshot`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{}',
      })
      assert.ok(answer.ok, await answer.text())
      await node.close()
      node = await open()
    }
    return node.perform(method, args)
  }
  return { perform, state: () => node.state(), close: () => node.close() }
}

/** A node inside Node. At the end, its log must lead to the same state in a script, and after a restart. */
async function inNode(product, file, check) {
  const disk = `${file}.data-${(clusters += 1)}`
  const options = { check, disk, code: 'fixed' }
  const { node, url, close } = await nodeCluster(product, file, options)
  async function finish() {
    const expected = JSON.stringify(node.getState())
    fs.writeFileSync(`${disk}.incident`, Buffer.from(await (await fetch(`${url}/incident`)).arrayBuffer()))
    await close()
    assert.equal(
      await replayed(`${disk}.incident`, file),
      expected,
      'a script reduces the log, with its random numbers, to another state',
    )
    assert.equal(
      await reopened(product, { ...containerOf(file), ...options }),
      expected,
      'a restart leads to another state',
    )
    const changed = await reopened(product, {
      ...containerOf(file),
      ...options,
      reduce: ignoringActions(containerOf(file).reduce),
    }).catch((error) => {
      assert.match(error.message, /previous/)
      return expected
    })
    assert.equal(changed, expected, 'a changed reducer was accepted, and led to another state')
  }
  return { perform: (name, args) => node.perform(name, args), state: () => node.getState(), finish, close }
}

const ignoringActions =
  (reduce) =>
  (state, ...rest) =>
    state === undefined ? reduce(state, ...rest) : state

async function reopened(product, options) {
  const node = openNode(product, options)
  try {
    await node.ready()
    return JSON.stringify(await node.linearizableState())
  } finally {
    await node.close()
  }
}

async function replayed(incident, file) {
  // The exit status says that the code differs from that of the incident.
  const ran = await promisify(execFile)(process.execPath, [
    PROGRAM,
    'replay',
    incident,
    file,
    '--state',
  ]).catch((error) => error)
  assert.notEqual(ran.stdout, '', ran.stderr)
  return JSON.stringify(JSON.parse(ran.stdout).state)
}

/** A store. It must end each call in exactly its cluster's state, and no state that it has shown may change later. */
async function store({ connect }, { url, close }, container) {
  const own = connect(url, { ...container, timeout })
  const shown = new Map()
  const record = () => shown.set(own.getState(), shown.get(own.getState()) ?? JSON.stringify(own.getState()))
  record()
  own.subscribe(record)
  await own.ready()
  const subject = {
    perform(name, args) {
      const performed = own.perform(name, args)
      subject.predicted = own.getState()
      return performed
    },
    async state() {
      assert.equal(
        JSON.stringify(own.getState()),
        JSON.stringify(await stateAt(url)),
        'the store differs from its cluster',
      )
      return own.getState()
    },
    finish() {
      for (const [state, text] of shown)
        assert.equal(JSON.stringify(state), text, 'a state changed after it was shown')
    },
    close: () => own.close().then(close),
  }
  return subject
}

const forPage = ({ initialState, mutations, methods, reduce }) => ({
  initialState,
  mutations,
  methods,
  reduce,
})

const spoil = ({ state }) => void (state.outdated = true)

/** The container of a page that was loaded before an upgrade: its reducer and its mutations give wrong states. */
function outdated(file) {
  const { reduce, mutations, ...rest } = forPage(containerOf(file))
  return {
    ...rest,
    mutations: mutations && Object.fromEntries(Object.keys(mutations).map((name) => [name, spoil])),
    reduce: (state, ...more) => (state === undefined ? reduce(state, ...more) : { outdated: true }),
  }
}

/** Opens each subject. The first is the reference. */
export const SUBJECTS = {
  'a script': (_, file) => script(file),
  'Node with the check': (product, file) => inNode(product, file, true),
  'Node without the check': (product, file) => inNode(product, file, false),
  'a store on a script': async (product, file) =>
    store(product, await scriptCluster(file), forPage(containerOf(file))),
  'a store on Node': async (product, file) =>
    store(product, await nodeCluster(product, file), forPage(containerOf(file))),
  async 'an outdated store'(product, file) {
    return Object.assign(await store(product, await nodeCluster(product, file), outdated(file)), {
      predictsWrongly: true,
    })
  },
}

/** Writes a file into a new directory, from which it can import this package and those that it has installed. */
export function projectWith(name, source) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-conformance-'))
  fs.mkdirSync(path.join(directory, 'app/node_modules'), { recursive: true })
  fs.symlinkSync(path.join(PACKAGE, 'node_modules'), path.join(directory, 'node_modules'))
  fs.symlinkSync(PACKAGE, path.join(directory, 'app/node_modules/conflux'))
  const file = path.join(directory, 'app', name)
  fs.writeFileSync(file, source)
  return { directory, file }
}
