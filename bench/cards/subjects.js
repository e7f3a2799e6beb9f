/** Starts each subject's servers, and connects players to them. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { WebSocket } from 'ws'
import { startCluster } from '../launcher/cluster.js'
import { directory, fail, freePorts, responds, start, succeeds, until } from '../launcher/processes.js'
import { ONE_NODE } from './options.js'

/**
 * @typedef {object} Player
 * @property {(slot: number, card: number) => void} move
 * @property {() => number[]} cards returns all cards in hands that the player can see
 */

/** @typedef {(room: number, seat: number, see: (counter: number, top: number) => void) => Promise<Player>} Join seats join in order */

/** Starts a server in Node, and returns its URL and process id. @param {string} file */
export async function startNode(file) {
  const [port] = await freePorts(1)
  const pid = await start(process.execPath, [
    fileURLToPath(new URL(`servers/${file}`, import.meta.url)),
    `${port}`,
  ])
  await until(file, () => responds(`http://127.0.0.1:${port}/matchmake/`, { method: 'OPTIONS' }))
  console.log(`  process id: ${pid}; generator ${process.pid}`)
  return { url: `ws://127.0.0.1:${port}`, pid }
}

/** Starts Colyseus, and returns a client of it and its process id. */
export async function startColyseus() {
  const [{ Client }, { url, pid }] = await Promise.all([import('colyseus.js'), startNode('colyseus.js')])
  return { client: new Client(url), pid }
}

const ws = async () => joinPlain((await startNode('ws.js')).url)

async function objects() {
  const [port] = await freePorts(1)
  const config = fileURLToPath(new URL('servers/objects.capnp', import.meta.url))
  const workerd = createRequire(import.meta.url)('workerd').default
  const pid = await start(workerd, [
    'serve',
    config,
    `--socket-addr=http=127.0.0.1:${port}`,
    `--directory-path=disk=${directory}`,
  ])
  await until('workerd', () => succeeds(`http://127.0.0.1:${port}/`))
  console.log(`  process id: ${pid}; generator ${process.pid}`)
  return joinPlain(`ws://127.0.0.1:${port}`)
}

/** Seats players who use a socket without a client library. @param {string} url @returns {Join} */
function joinPlain(url) {
  return async (room, seat, see) => {
    const socket = new WebSocket(`${url}/?room=${room}&seat=${seat}`)
    socket.on('close', () => fail('a player lost the connection'))
    const [first] = await once(socket, 'message')
    const hand = JSON.parse(first)
    socket.on('message', (text) => {
      const [counter, top, slot, card] = JSON.parse(String(text))
      if (slot !== undefined) hand[slot] = card
      see(counter, top)
    })
    return { move: (slot, card) => socket.send(JSON.stringify([slot, card])), cards: () => hand }
  }
}

/** @returns {Promise<Join>} */
async function colyseus() {
  const { client } = await startColyseus()
  /** @type {string[]} */
  const ids = []
  return async (room, seat, see) => {
    const table =
      seat === 0 ? await client.create('table', { seat }) : await client.joinById(ids[room], { seat })
    ids[room] = table.roomId
    table.onLeave(() => fail('a player lost the connection'))
    await new Promise((resolve) => {
      table.onStateChange(({ counter, top }) => (counter > 0 ? see(counter, top) : resolve(undefined)))
    })
    const cards = () => [...table.state.seats.values()].flatMap(({ hand }) => Array.from(hand ?? []))
    return { move: (slot, card) => table.send('move', [slot, card]), cards }
  }
}

/** @param {import('./options.js').Job} job @returns {Promise<Join>} */
async function conflux(job) {
  const script = job.subject === 'reducer' ? 'containers/table.js' : 'containers/table-mutations.js'
  const cluster = await startCluster(
    job,
    new URL(script, import.meta.url),
    [],
    ONE_NODE.includes(job.subject) ? ['n0'] : undefined,
  )
  return joinAs(() => cluster.signIn())
}

/** @param {(room: number) => ReturnType<Awaited<ReturnType<typeof startCluster>>['signIn']>} signIn @returns {Join} */
export function joinAs(signIn) {
  return async (room, seat, see) => {
    const client = await signIn(room)
    client.subscribe(
      () => client.status() === 'closed' || fail(`a player's client became ${client.status()}`),
    )
    const table = client.room(`table-${room}`)
    await table.perform('sit', [seat])
    const view = table.view('table', [])
    await view.ready()
    view.subscribe(() => {
      if (client.status() === 'closed') return
      const { counter, top } = view.get() ?? fail(view.error())
      see(counter, top)
    })
    return {
      move: (slot, card) => void table.perform('move', [slot, card]).catch(fail),
      cards: () => view.get().hand,
    }
  }
}

/** @type {Record<string, (job: import('./options.js').Job) => Promise<Join>>} */
export const subjects = {
  ws,
  colyseus,
  objects,
  rust: conflux,
  script: conflux,
  reducer: conflux,
  one: conflux,
  single: conflux,
}
