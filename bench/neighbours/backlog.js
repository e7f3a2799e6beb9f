/** Drains an outbox that grew while its receiver was down, and kills the leader halfway. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fail, kill, memoryOf, until } from '../launcher/processes.js'
import { scaled, turnMs } from './report.js'
import { startRooms } from './rooms.js'

const EFFECTS = 500_000

/** Waits until `count` reaches `goal`, and fails if it stands still for a minute. @param {string} what @param {() => number} count @param {number} goal */
async function reach(what, count, goal) {
  for (let last = count(); last < goal; last = count())
    await until(`more than ${last} of ${goal} ${what}`, () => count() > last)
}

/** @param {import('../launcher/options.js').Run} run @returns {Promise<import('./report.js').Backlog>} */
export async function drainBacklog({ conflux, scale }) {
  const rooms = await startRooms(conflux)
  try {
    const count = scaled(EFFECTS, scale)
    rooms.receiver.answer = (response) => response.writeHead(503).end()
    const first = await rooms.roles()
    const measureFirst = await rooms.openQuietRoom(rooms.nodes.filter((node) => node !== first.leader))
    const quiet = await measureFirst(sleep(turnMs(scale)))
    const filledFrom = performance.now()
    await rooms.fill(count, 'signUp', 'anna@example.com')
    const fillMs = performance.now() - filledFrom
    console.log(`  ${count} effects are open`)

    // No page may be at the node that is killed, and the leader may have changed.
    const { leader, follower } = await rooms.roles()
    if (leader !== first.leader) console.log('  the leader changed meanwhile')
    rooms.closePages()
    const measure = await rooms.openQuietRoom(rooms.nodes.filter((node) => node !== leader))
    const page = await rooms.open('busy', follower)
    const leaderBytes = memoryOf(leader.pid)
    const welcomed = page.view('welcomed', [])
    await welcomed.ready()
    const keys = new Set()
    let requests = 0
    let pauseMs = 0
    let lastRequestAt = 0
    rooms.receiver.answer = (response, key) => {
      if (requests++ > 0) pauseMs = Math.max(pauseMs, performance.now() - lastRequestAt)
      lastRequestAt = performance.now()
      keys.add(key)
      response.end()
    }

    /** Measures the quiet room until `goal` outcomes are committed. @param {number} goal */
    async function drainTo(goal) {
      const begun = performance.now()
      const before = welcomed.get()
      const rate = reach('outcomes', () => welcomed.get(), goal).then(
        () => ((welcomed.get() - before) / (performance.now() - begun)) * 1000,
      )
      // A failure is reported through `rate`.
      return { turn: measure(rate.catch(() => {})), rate: await rate }
    }

    const begun = performance.now()
    const before = await drainTo(count / 2)
    // The calls that are in flight would otherwise count the election.
    await Promise.race([before.turn, sleep(200)])
    const killedAt = performance.now()
    const openAtKill = count - welcomed.get()
    kill(leader.pid)
    await (await rooms.open('quiet', follower)).perform('count', [])
    const failoverMs = performance.now() - killedAt
    const after = await drainTo(count)
    const drainMs = performance.now() - begun
    if (keys.size !== count || welcomed.get() !== count)
      fail(`of ${count} effects, ${keys.size} were received and ${welcomed.get()} were recorded`)
    const halves = [
      { quiet, busy: await before.turn, rate: before.rate },
      { quiet, busy: await after.turn, rate: after.rate },
    ]
    return {
      count,
      fillMs,
      leaderBytes,
      drainMs,
      openAtKill,
      failoverMs,
      pauseMs,
      repeats: requests - count,
      halves,
    }
  } finally {
    rooms.stop()
  }
}
