/** The two ways of calling: as fast as the answers arrive, and at a fixed rate. */
import { fail } from '../launcher/processes.js'

/** The calls of the quiet room, per second. */
const QUIET_RATE = 200

/**
 * Fails unless a result is the expected one.
 *
 * @param {string} what
 * @param {unknown} actual
 * @param {unknown} expected
 */
export function verify(what, actual, expected) {
  const [is, should] = [actual, expected].map((value) => JSON.stringify(value))
  if (is !== should) fail(`${what}: ${is} instead of ${should}`)
}

/**
 * Runs `work` in each caller until `hasMore` is false. Returns the seconds.
 *
 * @param {number} callers
 * @param {() => boolean} hasMore
 * @param {(caller: number) => Promise<unknown>} work
 */
export async function repeat(callers, hasMore, work) {
  const begun = performance.now()
  await Promise.all(
    Array.from({ length: callers }, async (_, caller) => {
      while (hasMore()) await work(caller)
    }),
  )
  return (performance.now() - begun) / 1000
}

/**
 * Runs `work` once for each number below `count`.
 *
 * @param {number} count
 * @param {number} callers
 * @param {(nth: number, caller: number) => Promise<unknown>} work
 */
export function forEach(count, callers, work) {
  let next = 0
  return repeat(
    callers,
    () => next < count,
    (caller) => work(next++, caller),
  )
}

/**
 * Returns a condition that holds for some time from now.
 *
 * @param {number} seconds
 */
export function during(seconds) {
  const deadline = performance.now() + seconds * 1000
  return () => performance.now() < deadline
}

/**
 * Starts calls at a fixed rate until `ended` settles, and returns their milliseconds. A call does not wait for the earlier ones,
 * because a stall would then count only once.
 *
 * @param {number} rate
 * @param {Promise<unknown>} ended
 * @param {(nth: number) => Promise<unknown>} call
 */
export async function atRate(rate, ended, call) {
  /** @type {Promise<number>[]} */
  const calls = []
  const begun = performance.now()
  function startDueCalls() {
    const now = performance.now()
    while (calls.length <= ((now - begun) / 1000) * rate)
      calls.push(call(calls.length).then(() => performance.now() - now))
  }
  startDueCalls()
  const timer = setInterval(startDueCalls, 1)
  await ended.finally(() => clearInterval(timer))
  return Promise.all(calls)
}

/**
 * Opens a page at each node. Returns a function that times their calls in one room until `ended` settles.
 *
 * @param {import('./subjects.js').Conflux} conflux
 */
export async function openQuietRoom({ cluster }) {
  const clients = await Promise.all(cluster.nodes.map((node) => cluster.signIn(node)))
  const room = 'counter/quiet'
  let count = 0
  function add(/** @type {number} */ nth) {
    count += 1
    return clients[nth % clients.length].perform('add', [], { room })
  }

  return {
    /** @param {() => Promise<unknown>} work */
    async timeDuring(work) {
      // The first call loads the room if it has gone to sleep.
      await add(0)
      const latencies = await atRate(QUIET_RATE, work(), add)
      const { state } = await cluster.ask(`/state?room=${room}&linearizable=true`)
      verify('the calls of the quiet room', state.count, count)
      return latencies
    },
    close() {
      for (const client of clients) client.close()
    },
  }
}
