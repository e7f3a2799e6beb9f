// A lock with a lease and a queue. Waiters do not poll: they subscribe, and a PASSED action names the next holder.
export const initialState = { holder: null, queue: [] }

const passed = (next, elapsed) => ({
  type: 'PASSED',
  holder: next ? { owner: next.owner, until: elapsed + next.ms } : null,
})

export const methods = {
  acquire({ state, elapsed, reject }, owner, ms) {
    if (typeof owner !== 'string') reject('the owner must be a text')
    if (!(Number.isInteger(ms) && ms > 0 && ms <= 86_400_000)) reject('a lease lasts from 1 ms to a day')
    return state.holder ? { type: 'QUEUED', owner, ms } : passed({ owner, ms }, elapsed)
  },
  release({ state, elapsed, reject }, owner) {
    if (state.holder?.owner !== owner) reject('only the holder releases the lock')
    return passed(state.queue[0], elapsed)
  },
}

export function reduce(state, { type, holder, owner, ms }) {
  return type === 'QUEUED'
    ? { ...state, queue: [...state.queue, { owner, ms }] }
    : { holder, queue: state.queue.slice(1) }
}

// When the lease ends, the cluster releases the lock for its holder.
export const wake = ({ holder }) => holder && { at: holder.until, method: 'release', args: [holder.owner] }
