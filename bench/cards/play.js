/** The workload: four players at each table, where the next player moves on seeing the previous move. */
import { setTimeout as sleep } from 'node:timers/promises'
import { percentiles } from '../launcher/figures.js'
import { cpuOf, fail, memoryOf, ofServers, serverPids, until } from '../launcher/processes.js'
import { SEATS, handAfter, played } from './cards.js'
import { subjects } from './subjects.js'

/** The number of tables that connect at the same time. */
const CONNECTING = 32

/** @typedef {{ players: import('./subjects.js').Player[], seen: number[], moves: number, movedAt: number }} Table */

/** @param {Table} table */
function move(table) {
  const nth = table.moves++
  table.movedAt = performance.now()
  table.players[nth % 4].move(nth % 13, (played(nth) + 1) % 52)
}

/**
 * Seats the players of `count` tables.
 *
 * @param {import('./subjects.js').Join} join @param {number} count @param {boolean} mayMerge whether an update may contain several moves
 */
export async function openTables(join, count, mayMerge) {
  /** @type {Table[]} */
  const tables = Array.from({ length: count }, () => ({
    players: [],
    seen: [0, 0, 0, 0],
    moves: 0,
    movedAt: 0,
  }))
  /** @type {number[]} */
  let latencies = []
  let updates = 0
  let merged = 0
  let isPlaying = false

  /** @param {Table} table @param {number} seat @param {number} counter @param {number} top */
  function see(table, seat, counter, top) {
    const step = counter - table.seen[seat]
    if (step < 1 || counter > table.moves || (step > 1 && !mayMerge))
      fail(`a player saw move ${counter} after move ${table.seen[seat]}`)
    if (top !== played(counter - 1))
      fail(`a player saw the card ${top} after move ${counter}, instead of ${played(counter - 1)}`)
    table.seen[seat] = counter
    updates += 1
    merged += step - 1
    if (counter % 4 !== seat) return
    latencies.push(performance.now() - table.movedAt)
    if (isPlaying) move(table)
  }

  const unseated = tables.entries()
  await Promise.all(
    Array.from({ length: CONNECTING }, async () => {
      for (const [room, table] of unseated) {
        for (const seat of SEATS)
          table.players.push(await join(room, seat, (counter, top) => see(table, seat, counter, top)))
      }
    }),
  )

  /**
   * Lets the first `active` tables play, and checks what all players see afterwards.
   *
   * @param {number} active @param {number} seconds @param {() => number[]} usage returns counters, which are reported for each move
   */
  return async (active, seconds, usage) => {
    isPlaying = true
    tables.slice(0, active).forEach(move)
    await sleep(Math.min(2, seconds / 2) * 1000)
    latencies = []
    updates = merged = 0
    const begun = performance.now()
    const before = usage()
    await sleep(seconds * 1000)
    isPlaying = false
    const moves = latencies.length || fail(`no move was made in ${seconds} s`)
    const figures = {
      rate: (moves / (performance.now() - begun)) * 1000,
      used: usage().map((counter, nth) => (counter - before[nth]) / moves),
      merged: (100 * merged) / (updates + merged),
      ...percentiles(latencies),
    }
    await until('all players to see the last move', () =>
      tables.every((table) => table.seen.every((counter) => counter === table.moves)),
    )
    for (const [room, table] of tables.entries()) {
      for (const seat of SEATS) {
        const cards = table.players[seat].cards().join()
        const expected = handAfter(seat, table.moves).join()
        if (cards !== expected)
          fail(`seat ${seat} at table ${room} sees the cards ${cards} instead of ${expected}`)
      }
    }
    return figures
  }
}

/** @param {import('./options.js').Job} job */
export async function play(job) {
  const { subject, connections, active, seconds } = job
  const join = await subjects[subject](job)
  const emptyBytes = ofServers(memoryOf)
  // A conflux node sends the newest view, so one update may contain several moves. The peers send each move.
  const measure = await openTables(join, connections / 4, !['ws', 'colyseus', 'objects'].includes(subject))
  const connectionBytes = (ofServers(memoryOf) - emptyBytes) / connections / 1000
  console.log('  measuring')
  const {
    used: [generatorCpu, ...cpuByServer],
    ...figures
  } = await measure(active, seconds, () => [process.pid, ...serverPids()].map(cpuOf))
  const serverCpu = cpuByServer.reduce((sum, cpu) => sum + cpu)
  return { ...figures, serverCpu, busiestCpu: Math.max(...cpuByServer), generatorCpu, connectionBytes }
}
