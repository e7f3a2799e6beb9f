// Queues that keep the requests of `conflux/better-auth` from holding each other up.

import { AsyncLocalStorage } from 'node:async_hooks'
import { clearTimeout, setTimeout } from 'node:timers'
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises'

/** Work gives up its turn after this long, although it continues. Work that waits for its own queue thus cannot block it forever. */
const TURN_MS_MAX = 10_000

/** @typedef {<Result>(key: unknown, work: () => Promise<Result>) => Promise<Result>} InTurn */

/** Returns a function that runs at most `width` pieces of work for one key at a time, in the order of their arrival. @returns {InTurn} */
export function turns(width = 1) {
  /** @type {Map<unknown, { running: number, waiting: (() => void)[] }>} */
  const queues = new Map()

  return async (key, work) => {
    const queue = queues.get(key) ?? { running: 0, waiting: [] }
    queues.set(key, queue)
    if (queue.running < width) queue.running += 1
    else {
      await new Promise((resolve) => {
        queue.waiting.push(() => resolve(undefined))
      })
    }

    let hasTurn = true
    function passTurn() {
      if (!hasTurn) return
      hasTurn = false
      const next = queue.waiting.shift()
      if (next) next()
      else if (--queue.running === 0) queues.delete(key)
    }
    const timer = setTimeout(passTurn, TURN_MS_MAX)
    try {
      return await work()
    } finally {
      clearTimeout(timer)
      passTurn()
    }
  }
}

/** The network of the client whose request is running. @type {AsyncLocalStorage<string>} */
export const clientNetwork = new AsyncLocalStorage()

/** A client that has more requests running is *busy*. */
const BUSY_ABOVE = 8

/** A busy client pauses for at most this long before a step, and looks at this interval whether it may continue. */
const GIVE_WAY_MS_MAX = 100
const GIVE_WAY_STEP_MS = 5

/** After a pause of full length, no client pauses for this long. A request that stays open thus leaves the busy clients a fifth of the time. */
const RESPITE_MS = 25

/** The end of the latest respite. */
let respiteEnd = 0

/** The number of running requests of each network that has any. @type {Map<string, number>} */
const requestCounts = new Map()

const inTurnOfStarts = turns()

/** Runs a request of a client. @template Result @param {string} network @param {() => Promise<Result>} request */
export async function asClient(network, request) {
  const count = (requestCounts.get(network) ?? 0) + 1
  requestCounts.set(network, count)
  try {
    return await clientNetwork.run(network, async () => {
      // A burst of requests would otherwise occupy the thread until all of them have started.
      if (count > BUSY_ABOVE) await inTurnOfStarts(network, () => nextIteration().then(giveWay))
      return request()
    })
  } finally {
    const left = Number(requestCounts.get(network)) - 1
    if (left > 0) requestCounts.set(network, left)
    else requestCounts.delete(network)
  }
}

/**
 * Pauses a busy client, or work in the background, while a client that is not busy has a request running. It is called before each start,
 * read and write. All requests share one thread, and each needs it once for every step, so turns alone would delay a request several times.
 */
export async function giveWay() {
  const network = clientNetwork.getStore()
  if (network === undefined || (requestCounts.get(network) ?? Infinity) <= BUSY_ABOVE) return
  const end = performance.now() + GIVE_WAY_MS_MAX
  while (hasQuietRequest() && performance.now() >= respiteEnd) {
    if (performance.now() < end) await sleep(GIVE_WAY_STEP_MS)
    else respiteEnd = performance.now() + RESPITE_MS
  }
}

function hasQuietRequest() {
  for (const count of requestCounts.values()) {
    if (count <= BUSY_ABOVE) return true
  }
  return false
}

/** Returns an IPv4 address, or the first half of an IPv6 address, because one client can have all that share it. @param {string} address */
export function networkOf(address) {
  if (!address.includes(':') || address.includes('.')) return address
  const [before, after = []] = address.split('::').map((part) => part.split(':').filter(Boolean))
  const zeros = Array.from({ length: 8 - before.length - after.length }, () => '0')
  return [...before, ...zeros, ...after].slice(0, 4).join(':')
}

/** Like {@link turns}, with a queue for each client's network. Work outside a request does not wait. @param {number} width */
export function turnsOfClients(width) {
  const inTurn = turns(width)
  return /** @type {<Result>(work: () => Promise<Result>) => Promise<Result>} */ (
    (work) => {
      const network = clientNetwork.getStore()
      return network === undefined ? work() : inTurn(network, work)
    }
  )
}
