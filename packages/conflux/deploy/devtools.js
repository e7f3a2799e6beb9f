// The command `devtools`: finds a node that runs, and serves its devtools on this computer.

import { once } from 'node:events'
import http from 'node:http'
import { json } from 'node:stream/consumers'
import { startProxy } from './devtools-proxy.js'
import { OPERATORS } from './layout.js'
import { Refusal, indented, refuse, reminding, say } from './report.js'
import { tokenOf } from './survey.js'

/** @typedef {import('./devtools-proxy.js').Role} Role */
/** @typedef {import('./devtools-proxy.js').Target} Target */
/** @typedef {import('./machine.js').Machine} Machine */

/** This time includes the start of `ssh`, which cannot always share a connection. */
const ANSWER_MS = 20_000

/** An agent calls these methods of a TCP socket when it keeps or reuses a connection. A tunnel has no such settings. */
const TCP_SETTINGS = { setKeepAlive() {}, setTimeout() {}, ref() {}, unref() {} }

/** Keeps the tunnels to a machine's operators' port for further requests. */
class Tunnels extends http.Agent {
  /** @param {Machine} machine */
  constructor(machine) {
    super({ keepAlive: true })
    this.machine = machine
  }

  createConnection() {
    return Object.assign(this.machine.tunnel(OPERATORS), TCP_SETTINGS)
  }
}

/**
 * @param {Target} target
 * @param {string} path
 * @param {Role} role
 * @returns {Promise<{ status: number | undefined, body: any }>}
 */
async function ask({ agent, token }, path, role) {
  const headers = { host: OPERATORS, authorization: `Bearer ${token}`, 'conflux-role': role }
  try {
    const [response] = await once(
      http.get({ agent, path, headers, signal: AbortSignal.timeout(ANSWER_MS) }),
      'response',
    )
    return { status: response.statusCode, body: await json(response) }
  } catch (error) {
    return refuse(`its node does not answer through SSH: ${/** @type {Error} */ (error).message}`)
  }
}

/**
 * Connects to a machine's node, and fails unless the node gives exactly `role` to the proxy's requests. A node has a new token at
 * each start, so a token that has passed this check never admits to another release.
 *
 * @param {Tunnels} agent
 * @param {Role} role
 */
async function examine(agent, role) {
  const { machine } = agent
  await machine.stayConnected()
  const target = { name: machine.id, agent, token: await tokenOf(machine) }
  if (target.token === '') refuse('its node does not run')
  const { body: access } = await ask(target, '/inspect/access', role)
  if (access.role === 'admin' && role === 'read')
    refuse('its release cannot make a session read-only: deploy first, or add --write')
  if (access.role !== role) refuse('its node is restarting')
  const { status } = await ask(target, '/readyz', role)
  return { target, isReady: status === 200 }
}

/**
 * Returns the first node that is ready. If none is, the operator needs the devtools all the more, and any node that answers will do.
 *
 * @param {Tunnels[]} agents
 * @param {Role} role
 */
async function chooseNode(agents, role) {
  const problems = []
  let unready
  for (const agent of agents) {
    try {
      const { target, isReady } = await examine(agent, role)
      if (isReady) return target
      unready ??= target
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      problems.push(`${agent.machine.id}: ${error.message}`)
    }
  }
  const advice = 'no node can show the devtools. `npm run deploy -- status` shows the state of each'
  return unready ?? refuse(`${advice}\n${indented(problems.join('\n'))}`)
}

/**
 * Starts a proxy to the nodes of `machines`. Fails if no node can be used now.
 *
 * @param {Machine[]} machines
 * @param {string} site
 * @param {Role} role
 */
export function serveDevtools(machines, site, role) {
  const agents = machines.map((machine) => new Tunnels(machine))
  let shown = ''
  async function findTarget() {
    const target = await chooseNode(agents, role)
    if (target.name !== shown) say(`connected to the node ${target.name}`)
    shown = target.name
    return target
  }
  return startProxy({ site, role, findTarget })
}

/** @param {import('./task.js').Task} task */
export async function openDevtools({ project, machines, flags }) {
  const { host } = project.site
  const role = flags.write ? 'admin' : 'read'
  const { server, link } = await reminding('connecting', () => serveDevtools(machines, host, role))
  const rights = flags.write ? 'with the right to change everything' : 'read-only (--write allows changes)'
  say(`devtools of ${host}, ${rights}:\n${indented(link)}\nThe link works until you press Ctrl-C.`)
  await once(server, 'close')
  return 0
}
