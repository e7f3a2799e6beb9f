// Runs commands and nodes on a copy of the data that an earlier release has stored.
import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { Programs, TIMEOUT_MS } from './programs.mjs'

const EFFECT_SECRET = `whsec_${btoa('any secret signs the effects of a test')}`

export const MACHINE = ['--machine', 'sample']
export const NODE_A = ['--id', 'a', '--data', 'a', ...MACHINE]
export const KEEP = ['keep', '--keep-key-file', 'keep-key.txt']

export const WAIT = { timeout: TIMEOUT_MS }

export const jsonLines = (text) =>
  text
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line))

/** Asserts that two values are equal, including the order of their keys. */
export function assertSame(actual, expected, context) {
  const [got, wanted] = [actual, expected].map((value) => `${context}: ${JSON.stringify(value, null, 1)}`)
  assert.equal(got, wanted)
}

/** Asserts that an answer has the fields that the release gave. Later versions may add fields. */
export function assertIncludes(answer, fields, context) {
  for (const [name, value] of Object.entries(fields)) assertSame(answer[name], value, `${context}: ${name}`)
}

/** A temporary directory for such a copy. */
export class Released extends Programs {
  constructor(t, files) {
    super(t, files)
    this.after = (cleanUp) => t.after(cleanUp)
  }

  /** Runs a command, and returns its output. Unlike `run`, it lets this process receive effects meanwhile. */
  async command(args, { status = 0, ...options } = {}) {
    const program = this.start(args, options)
    assert.equal(await program.ended, status, `${args.join(' ')}\n${program.log}`)
    return program.stdout
  }

  /** Runs `recover` or `restore` for node a. Returns the flags that let that node run effects. */
  async prepare(...args) {
    const output = await this.command([...args, ...NODE_A])
    return /--release-effects \d+/.exec(output)[0].split(' ')
  }

  /**
   * A node refuses a copy of its directory, because two nodes could then share a vote. This rewrites the file `disk` to
   * the form that the release writes on a file system without inodes and creation times, where no copy is detected.
   */
  makeOriginal(data) {
    const identity = JSON.parse(this.read(`${data}/disk`).toString().split('\n')[0])
    const line = JSON.stringify({ ...identity, inode: null, born: undefined, written: undefined })
    const checksum = crc32(line).toString(16).padStart(8, '0')
    this.write({ [`${data}/disk`]: `${line}\n${checksum}\n` })
  }
}

/** The addresses of one node, and requests to its operators' port. */
export class Node {
  constructor(id, firstPort) {
    this.id = id
    this.peerAddress = `127.0.0.1:${firstPort}`
    this.address = `127.0.0.1:${firstPort + 1}`
    this.usersAddress = `127.0.0.1:${firstPort + 2}`
  }

  /** Starts the node, and waits until it has a leader and has applied its log. Its `program` is the process. */
  async start(sample, script, flags, env = {}) {
    const command = ['node', script, '--id', this.id, ...MACHINE, ...flags]
    command.push('--listen', this.peerAddress, '--http', this.address)
    this.program = sample.start(command, { env: { ...env, CONFLUX_EFFECT_SECRET: EFFECT_SECRET } })
    await this.program.ready(`http://${this.address}/readyz`, WAIT)
  }

  async request(target, body) {
    const post = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    }
    const response = await fetch(`http://${this.address}${target}`, post)
    return { status: response.status, answer: await response.json() }
  }

  /** Returns the answer to a request that must succeed. */
  async ask(target, body) {
    const { status, answer } = await this.request(target, body)
    assert.equal(status, 200, `${target}: ${JSON.stringify(answer)}`)
    return answer
  }

  async state(room) {
    const { state } = await this.ask(`/state?linearizable=true&room=${encodeURIComponent(room)}`)
    return state
  }

  /** Returns the state of each room, by its name. */
  async rooms() {
    const { rooms } = await this.ask('/rooms')
    return Object.fromEntries(await Promise.all(rooms.map(async (room) => [room, await this.state(room)])))
  }
}
