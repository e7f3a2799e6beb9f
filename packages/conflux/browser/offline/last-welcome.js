// Keeps what a page learns from a node's `welcome` for the next page, which may start without a network.
// It uses the handover, because `client.now()` cannot wait for a read.

const KEY = 'welcome'

/** @typedef {{ clockOffset: number, messageBytes: number }} Facts */

/** @param {import('./storage.js').Storage} storage @param {Facts} facts */
export function keepWelcome(storage, facts) {
  storage.handover?.set(KEY, JSON.stringify(facts))
}

/** Returns `null` if there are no facts, or damaged ones. @param {import('./storage.js').Storage} storage @returns {Facts | null} */
export function lastWelcome(storage) {
  try {
    const { clockOffset, messageBytes } = JSON.parse(storage.handover?.get(KEY) ?? '{}')
    return Number.isFinite(clockOffset) && messageBytes > 0 ? { clockOffset, messageBytes } : null
  } catch {
    return null
  }
}
