/** Cursors in rooms of ten users: signals on three nodes, beside `broadcast` of one Colyseus process. */
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../tables/cluster.js'
import { cpuOf, fail, kill, until } from '../tables/processes.js'
import { spread } from '../tables/report.js'
import { startColyseus } from '../tables/subjects.js'

const USERS = 10
const SECONDS = 4

/** The messages that each user sends in a second. */
const RATES = [1, 5]

/** @typedef {(room: number, see: (sender: string, x: number, y: number) => void) => Promise<(x: number, y: number) => void>} Join */

/** @param {string} conflux @returns {Promise<{ pids: number[], join: Join }>} */
async function withSignals(conflux) {
  const { nodes, signIn } = await startCluster({ subject: 'script', conflux, server: '' }, 'functions.js', [], ['s0', 's1', 's2'])
  return {
    pids: nodes.map(({ pid }) => pid),
    async join(number, see) {
      const room = (await signIn()).room(`room-${number}`)
      await room.perform('join')
      const cursors = room.signals('cursor')
      await cursors.ready()
      cursors.subscribe(() => { for (const { id, value } of cursors.get()) see(id, value.x, value.y) })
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
  /** @type {{ send: (x: number, y: number) => void, seen: Map<string, number> }[]} */
  const users = []
  for (let nth = 0; nth < USERS; nth++) {
    users.push(...await Promise.all(Array.from({ length: rooms }, async (_, room) => {
      /** @type {Map<string, number>} */
      const seen = new Map()
      const send = await join(room, (sender, x, y) => {
        if (x < (seen.get(sender) ?? 0)) fail('a cursor moved back')
        if (x !== seen.get(sender)) latencies.push(performance.now() - y)
        seen.set(sender, x)
      })
      return { send, seen }
    })))
  }
  // Users who send at the same instant are in different rooms, and each room's users have uneven phases.
  const order = users.map((user, nth) => ({ user, phase: Math.sin(nth + 1) * 1e4 % 1 })).toSorted((a, b) => a.phase - b.phase)
  const cpu = () => pids.reduce((sum, pid) => sum + cpuOf(pid), 0)
  let sent = 0

  return async (/** @type {number} */ rate) => {
    const [begun, cpuBefore, first, count] = [performance.now(), cpu(), sent, users.length * rate * SECONDS]
    latencies = []
    for (; sent < first + count; await sleep(1)) {
      const due = first + Math.min(count, (performance.now() - begun) / 1000 * rate * users.length)
      for (; sent < due; sent++) order[sent % order.length].user.send(1 + Math.floor(sent / order.length), Math.round(performance.now()))
    }
    await until('all last cursors', () => users.every(({ seen }) => [...seen.values()].filter((x) => x === sent / users.length).length === USERS))
    return { cpu: (cpu() - cpuBefore) / count, ms: Float64Array.from(latencies).toSorted()[latencies.length >> 1], delivered: 100 * latencies.length / count / USERS }
  }
}

/** @param {import('../tables/options.js').Run} run */
export async function signals({ conflux, rounds, scale }) {
  const rooms = Math.ceil(100 * scale)
  const subjects = [await withSignals(conflux), await withBroadcast()]
  const turns = [await prepare(subjects[0], rooms), await prepare(subjects[1], rooms)]
  for (const turn of turns) await turn(RATES[1])
  const rows = []
  for (const rate of RATES) {
    /** @type {Record<'cpu' | 'ms' | 'delivered', number>[][]} */
    const pairs = []
    for (let round = 0; round < rounds; round++) pairs.push([await turns[0](rate), await turns[1](rate)])
    const both = (/** @type {'cpu' | 'ms' | 'delivered'} */ figure, /** @type {string} */ unit) => [0, 1].map((side) => spread(pairs.map((pair) => pair[side][figure]), unit))
    rows.push(
      [`${rooms} rooms, ${rate} a second from each user: server CPU a signal`, ...both('cpu', 'us'), spread(pairs.map(([own, peer]) => own.cpu / peer.cpu)), 'at most 1'],
      ['median latency', ...both('ms', 'ms'), '', ''],
      ['values that arrive', ...both('delivered', '%'), '', ''])
  }
  // The clients of conflux would report a lost connection, so its nodes stay, and idle.
  subjects[1].pids.forEach(kill)
  return rows
}
