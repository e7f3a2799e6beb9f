/** Conflux nodes, and users who connect to them with the real client. */
import { randomBytes } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import { WebSocket } from 'ws'
import { connect } from '../../packages/conflux/browser/users.js'
import { limitMemory } from './cgroups.js'
import { fail, freePorts, start, succeeds, until } from './processes.js'

/**
 * @typedef {object} Programs
 * @property {string} subject `script`, `reducer` and `one` run a script; `rust` and `single` run the Rust container, `single` without a disk
 * @property {string} conflux the program that runs scripts
 * @property {string} server the program with the Rust container
 */

let sockets = 0

/** Ends the measurement. The client would catch an error that is thrown directly. @param {Error} error */
const failLater = (error) => queueMicrotask(() => fail(error))

/** Connects from a loopback address of its own, because nodes limit each address. */
class SpreadWebSocket extends WebSocket {
  /** @param {string} url */
  constructor(url) {
    const nth = sockets++
    super(url, { localAddress: `127.1.${Math.floor(nth / 250) % 250}.${(nth % 250) + 1}` })
  }
}

/** Returns a class of sockets that all connect from one address. @param {string} localAddress */
const socketsFrom = (localAddress) =>
  class extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url, { localAddress })
    }
  }

/**
 * @param {Programs} programs
 * @param {URL} script the container, if the subject is a script
 * @param {string[]} [flags]
 * @param {string[]} [ids] the ids of the nodes, which also name their data directories. Those after the third are learners
 * @param {number} [memoryBytes] the limit for each node
 */
export async function startCluster(
  { subject, conflux, server },
  script,
  flags = [],
  ids = ['n0', 'n1', 'n2'],
  memoryBytes,
) {
  const addresses = (await freePorts(3 * ids.length)).map((port) => `127.0.0.1:${port}`)
  const peers = ids
    .slice(0, 3)
    .map((id, nth) => `${id}=${addresses[3 * nth]}`)
    .join()
  const isScript = ['script', 'reducer', 'one'].includes(subject)
  const container = isScript ? [fileURLToPath(script)] : []
  const variables = {
    BENCH_CONTAINER: 'table',
    ...(flags.includes('--effect') && {
      CONFLUX_EFFECT_SECRET: `whsec_${randomBytes(32).toString('base64')}`,
    }),
    // `npx conflux` sets these.
    ...(flags.includes('--server') && {
      CONFLUX_NODE: process.execPath,
      CONFLUX_BUNDLER: fileURLToPath(new URL('../../packages/conflux/bin/bundle.js', import.meta.url)),
    }),
  }
  const nodes = ids.map((id, nth) => ({
    id,
    pid: 0,
    listen: addresses[3 * nth],
    http: addresses[3 * nth + 1],
    users: addresses[3 * nth + 2],
  }))

  /** Starts a node, for the first time or after it was killed, and waits until it is ready. @param {typeof nodes[0]} node */
  async function launch(node) {
    const { id, listen, http, users } = node
    const role =
      subject === 'single'
        ? '--in-memory'
        : `--data ${id}${nodes.indexOf(node) < 3 ? '' : ` --learner --listen ${listen}`}`
    const size = subject === 'single' || ids.length === 1 ? '--cluster-size 1' : ''
    const own = `--id ${id} ${role} ${size} --peers ${peers} --http ${http} --users ${users} --guests --user-rate 1000000 --address-rate 1000000`
    node.pid = await start(
      isScript ? conflux : server,
      ['node', ...container, ...own.split(/ +/), ...flags],
      variables,
    )
    if (memoryBytes !== undefined) limitMemory(id, node.pid, memoryBytes)
    await until(`node ${id}`, () => succeeds(`http://${http}/readyz`), 1800)
  }
  await Promise.all(nodes.map(launch))

  /** Sends a request to the operators' port: a POST if it has a body. @param {string} path @param {object} [body] */
  async function ask(path, body, node = nodes[0]) {
    const post = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    }
    const response = await fetch(`http://${node.http}${path}`, post)
    return response.ok ? response.json() : fail(`${path}: ${response.status} ${await response.text()}`)
  }

  async function roles() {
    const { leader: id } = await ask('/status')
    const leader = nodes.find((node) => node.id === id) ?? fail('the cluster has no leader')
    return { leader, follower: nodes[(nodes.indexOf(leader) + 1) % nodes.length] }
  }

  let users = 0

  /** Signs in a new guest. By default, guests are spread evenly over the nodes. @param {{ users: string }} [node] @param {string} [address] */
  async function signIn(node = nodes[users++ % nodes.length], address, onError = failLater) {
    const client = connect(`http://${node.users}`, {
      WebSocket: address ? socketsFrom(address) : SpreadWebSocket,
      guest: randomBytes(16).toString('hex'),
      onError,
    })
    await client.ready()
    return client
  }

  const { leader } = await roles()
  console.log(
    `  process ids: ${nodes.map((node) => `${node.pid}${node === leader ? ' (leader)' : ''}`).join(', ')}; generator ${process.pid}`,
  )
  return { nodes, ask, roles, signIn, launch }
}
