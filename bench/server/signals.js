/** Cursors in rooms of ten users: signals on three nodes, beside `broadcast` of one Colyseus process. */
import { setTimeout as sleep } from 'node:timers/promises'
import { startColyseus } from '../cards/subjects.js'
import { startCluster } from '../launcher/cluster.js'
import { spread } from '../launcher/figures.js'
import { cpuOf, fail, kill, until } from '../launcher/processes.js'

const USERS = 10
const SECONDS = 4

/** The messages that each user sends in a second, and the share of the rooms that are active. More would saturate the generator. */
const LOADS = [
  { rate: 1, share: 1 },
  { rate: 2, share: 1 },
  { rate: 20, share: 0.1 },
]

/** @typedef {(room: number, see: (sender: string, x: number, y: number) => void) => Promise<(x: number, y: number) => void>} Join */

/** @param {string} conflux @returns {Promise<{ pids: number[], join: Join }>} */
async function withSignals(conflux) {
  const { nodes, signIn } = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('containers/functions.js', import.meta.url),
    [],
    ['s0', 's1', 's2'],
  )
  return {
    pids: nodes.map(({ pid }) => pid),
    async join(number, see) {
      const room = (await signIn()).room(`room-${number}`)
      await room.perform('join')
      const cursors = room.signals('cursor')
      await cursors.ready()
      cursors.subscribe(() => {
        for (const { id, value } of cursors.get()) see(id, value.x, value.y)
      })
      return (x, y) => room.signal('cursor', [x, y])
    },
  }
}

/** @returns {Promise<{ pids: number[], join: Join }>} */
async function withBroadcast() {
  const { client, pid } = await startColyseus()
  /** @type {string[]} */
  const ids = []
  return {
    pids: [pid],
    async join(number, see) {
      const room = await (ids[number] ? client.joinById(ids[number]) : client.create('cursors'))
      ids[number] = room.roomId
      room.onMessage('cursor', ({ id, x, y }) => see(id, x, y))
      return (x, y) => room.send('cursor', [x, y])
    },
  }
}

/** Connects all users, and returns a function that measures one turn. @param {{ pids: number[], join: Join }} subject @param {number} rooms */
async function prepare({ pids, join }, rooms) {
  /** @type {number[]} */
  let latencies = []
  /** @type {{ room: number, sent: number, send: (x: number, y: number) => void, seen: Map<string, number> }[]} */
  const users = []
  for (let nth = 0; nth < USERS; nth++) {
    users.push(
      ...(await Promise.all(
        Array.from({ length: rooms }, async (_, room) => {
          /** @type {Map<string, number>} */
          const seen = new Map()
          const send = await join(room, (sender, x, y) => {
            if (x < (seen.get(sender) ?? 0)) fail('a cursor moved back')
            if (x !== seen.get(sender)) latencies.push(performance.now() - y)
            seen.set(sender, x)
          })
          return { room, sent: 0, send, seen }
        }),
      )),
    )
  }
  // Users send in a shuffled order.
  const order = users
    .map((user, nth) => ({ user, phase: (Math.sin(nth + 1) * 1e4) % 1 }))
    .toSorted((a, b) => a.phase - b.phase)
    .map(({ user }) => user)
  const cpu = () => pids.reduce((sum, pid) => sum + cpuOf(pid), 0)

  return async (/** @type {typeof LOADS[0]} */ { rate, share }) => {
    const active = order.filter(({ room }) => room < rooms * share)
    const begun = performance.now()
    const cpuBefore = cpu()
    const count = active.length * rate * SECONDS
    latencies = []
    for (let nth = 0; nth < count; await sleep(1)) {
      for (
        const due = Math.min(count, ((performance.now() - begun) / 1000) * rate * active.length);
        nth < due;
        nth++
      ) {
        const user = active[nth % active.length]
        user.send((user.sent += 1), Math.round(performance.now()))
      }
    }
    await until('all last cursors', () =>
      active.every(({ seen, sent }) => [...seen.values()].filter((x) => x === sent).length === USERS),
    )
    return {
      cpu: (cpu() - cpuBefore) / count,
      ms: Float64Array.from(latencies).toSorted()[latencies.length >> 1],
      delivered: (100 * latencies.length) / count / USERS,
    }
  }
}

/** @param {import('../launcher/options.js').Run} run */
export async function signals({ conflux, rounds, scale }) {
  const rooms = Math.ceil(100 * scale)
  const subjects = [await withSignals(conflux), await withBroadcast()]
  const turns = [await prepare(subjects[0], rooms), await prepare(subjects[1], rooms)]
  for (const turn of turns) await turn(LOADS[1])
  const rows = []
  for (const load of LOADS) {
    /** @type {Record<'cpu' | 'ms' | 'delivered', number>[][]} */
    const pairs = []
    for (let round = 0; round < rounds; round++) pairs.push([await turns[0](load), await turns[1](load)])
    const both = (/** @type {'cpu' | 'ms' | 'delivered'} */ figure, /** @type {string} */ unit) =>
      [0, 1].map((side) =>
        spread(
          pairs.map((pair) => pair[side][figure]),
          unit,
        ),
      )
    rows.push(
      [
        `${load.rate} a second from each user in ${Math.ceil(rooms * load.share)} of ${rooms} rooms: server CPU a signal`,
        ...both('cpu', 'us'),
        spread(pairs.map(([own, peer]) => own.cpu / peer.cpu)),
        'at most 1',
      ],
      ['median latency', ...both('ms', 'ms'), '', ''],
      ['values that arrive', ...both('delivered', '%'), '', ''],
    )
  }
  // The clients of conflux would report a lost connection, so its nodes stay, and idle.
  subjects[1].pids.forEach(kill)
  return rows
}
