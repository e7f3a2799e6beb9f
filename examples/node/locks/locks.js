// The rules of a lock table. A lease ends by `elapsed`, the time of the cluster: it never goes back, and no wall clock changes it.

/** @typedef {{ lock: string, holder: string, token: number, until: number }} Held */
/** @typedef {{ lastToken: number, held: Held[] }} Table */
/** @typedef {{ state: Table, elapsed: number, reject: (message: string, data?: any) => never }} Context */

const LEASE_MS_MAX = 3_600_000

/** @type {Table} */
export const initialState = { lastToken: 0, held: [] }

export const methods = {
  /**
   * Takes a free lock. Each holder gets a fencing token that is greater than all tokens before.
   *
   * @param {Context} context @param {string} lock @param {string} holder @param {number} leaseMs
   */
  acquire({ state, elapsed, reject }, lock, holder, leaseMs) {
    if (!isName(lock) || !isName(holder))
      return reject('a lock and its holder have names of 1 to 128 characters')
    if (!isLease(leaseMs)) return reject(`a lease is 1 to ${LEASE_MS_MAX} ms, not ${leaseMs}`)
    const held = find(state, lock, elapsed)
    if (held) {
      const leftMs = held.until - elapsed
      return reject(`held by ${held.holder} for up to ${leftMs} ms more`, { leftMs })
    }
    return { type: 'ACQUIRED', lock, holder, token: state.lastToken + 1, until: elapsed + leaseMs }
  },

  /**
   * Extends a lease: it ends `leaseMs` from now, but never earlier than before.
   *
   * @param {Context} context @param {string} lock @param {number} token @param {number} leaseMs
   */
  renew({ state, elapsed, reject }, lock, token, leaseMs) {
    if (!isLease(leaseMs)) return reject(`a lease is 1 to ${LEASE_MS_MAX} ms, not ${leaseMs}`)
    const held = find(state, lock, elapsed)
    if (held?.token !== token) return reject(`token ${token} does not hold the lock any more`)
    const until = elapsed + leaseMs
    return until > held.until ? { type: 'RENEWED', lock, until } : null
  },

  /**
   * Gives a lock back. If the token does not hold it any more, there is nothing to do.
   *
   * @param {Context} context @param {string} lock @param {number} token
   */
  release({ state, elapsed }, lock, token) {
    return find(state, lock, elapsed)?.token === token ? { type: 'RELEASED', lock } : null
  },
}

/** @param {Table} state @param {any} action @param {{ elapsed: number }} context @returns {Table} */
export function reduce(state, action, { elapsed }) {
  const { type, lock, holder, token, until } = action
  const others = state.held.filter((held) => held.lock !== lock)
  switch (type) {
    case 'ACQUIRED': {
      const current = others.filter((held) => elapsed < held.until)
      return { lastToken: token, held: [...current, { lock, holder, token, until }] }
    }
    case 'RENEWED':
      return { ...state, held: state.held.map((held) => (held.lock === lock ? { ...held, until } : held)) }
    case 'RELEASED':
      return { ...state, held: others }
    default:
      return state
  }
}

/** The holder of a lock, unless its lease is over. @param {Table} state @param {string} lock @param {number} elapsed */
const find = (state, lock, elapsed) => state.held.find((held) => held.lock === lock && elapsed < held.until)

/** @param {unknown} name */
const isName = (name) => typeof name === 'string' && name.length >= 1 && name.length <= 128

/** @param {number} ms */
const isLease = (ms) => Number.isSafeInteger(ms) && ms >= 1 && ms <= LEASE_MS_MAX
