// Three processes of `conflux node` with users, which a test can kill, freeze and cut off.
import net from 'node:net'
import { freePort } from 'conflux/testing'
import { BY_NODE } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const IDS = ['a', 'b', 'c']

/** The callers are `login:NAME`. */
export const tokenFor = (name) => tokenOf(claimsOf(name))

/** Forwards connections, and holds back the bytes in both directions while `isHeld` is set. */
export async function startLink(programs, port, { delayMs = 0 } = {}) {
  const held = []
  const sockets = new Set()
  const link = {
    isHeld: false,
    isCut: false,
    /** The bytes that have come back from the port. */
    received: 0,
    release() {
      link.isHeld = false
      for (const write of held.splice(0)) write()
    },
    cut() {
      link.isCut = true
      for (const socket of sockets) socket.destroy()
    },
  }
  const server = net.createServer((near) => {
    if (link.isCut) return void near.destroy()
    const far = net.connect(port, '127.0.0.1')
    far.on('data', (bytes) => (link.received += bytes.length))
    for (const [from, to] of [
      [near, far],
      [far, near],
    ]) {
      const later = (act) => (delayMs === 0 ? act() : setTimeout(act, delayMs))
      sockets.add(from.setNoDelay())
      from.on('data', (bytes) =>
        later(() => (link.isHeld ? held.push(() => to.write(bytes)) : to.write(bytes))),
      )
      from.on('close', () => later(() => to.destroy())).on('error', () => {})
    }
  })
  link.port = await programs.listen(server)
  link.url = `http://127.0.0.1:${link.port}`
  return link
}

const reached = (node) => `127.0.0.1:${node.link?.port ?? node.port}`

const get = (url) => fetch(url, { signal: AbortSignal.timeout(2000) }).catch(() => null)

/** Starts the nodes with `app.js`. With `hasLinks`, the other nodes reach each node through its `link`. */
export async function startTrio(programs, { flags = [], env, hasLinks = false } = {}) {
  programs.write({ 'issuer.key': LOGIN.secret })
  const first = await freePort(9)
  const nodes = IDS.map((id, nth) => ({
    id,
    port: first + nth,
    http: `127.0.0.1:${first + 3 + nth}`,
    usersPort: first + 6 + nth,
    users: `http://127.0.0.1:${first + 6 + nth}`,
  }))
  if (hasLinks) for (const node of nodes) node.link = await startLink(programs, node.port)

  function start(node, more = []) {
    const own = {
      id: node.id,
      data: node.id,
      listen: `127.0.0.1:${node.port}`,
      advertise: reached(node),
      peers: nodes.map((other) => `${other.id}=${reached(other)}`).join(),
      http: node.http,
      users: `127.0.0.1:${node.usersPort}`,
      issuer: `login=${LOGIN.url}`,
      audience: LOGIN.audience,
      'issuer-key': 'issuer.key',
      // A busy machine must cause no election, because each one costs an effect an attempt.
      'election-timeout-min': '1500ms',
      'election-timeout-max': '2500ms',
    }
    const args = Object.entries(own).map(([name, value]) => `--${name}=${value}`)
    node.child = programs.start(['node', 'app.js', '--guests', ...args, ...flags, ...more], {
      env: { ...BY_NODE, ...env },
    })
  }

  const ready = (among = nodes) =>
    programs.until(async () =>
      (await Promise.all(among.map(({ users }) => get(`${users}/readyz`)))).every((it) => it?.ok),
    )

  /** Resolves with the node that leads by the word of all of `among`. */
  const leader = (among = nodes) =>
    programs.until(async () => {
      const named = await Promise.all(
        among.map(async ({ http }) => (await (await get(`http://${http}/status`))?.json())?.leader),
      )
      return among.find(({ id }) => named.every((name) => name === id))
    })

  for (const node of nodes) start(node)
  await ready()
  return { nodes, start, ready, leader, urls: nodes.map(({ users }) => users) }
}
