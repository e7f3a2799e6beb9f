// The container that `cargo xtask chaos` runs. Every action leaves one entry, TAG@PLACE-BEFORE, so the state is the log, and
// a place is the number of its entry. `drop` takes away entries that the harness holds already.
export const initialState = { dropped: 0, entries: [] }

const place = (state) => state.dropped + state.entries.length

const append = (state, caller, number, ballast) => ({
  type: 'APPEND',
  tag: `${caller}.${number}`,
  seen: place(state),
  ballast: 'x'.repeat(ballast),
})

/** Two pages share a user, as two tabs do. */
export const userOf = (page) => `user${page % 2}`

export const methods = {
  append({ state }, caller, number, ballast) {
    return append(state, caller, number, ballast)
  },
  // What comes of it depends on the place alone, so that anybody can judge it again.
  judge({ state, reject }, caller, number, ballast) {
    const seen = place(state)
    const lot = (seen + number) % 3
    if (lot === 0) reject('not at this place', { seen })
    return lot === 1 ? null : append(state, caller, number, ballast)
  },
  drop({ state, reject }, caller, number, upTo) {
    if (upTo > place(state)) reject(`there are ${place(state)} entries`, { seen: place(state) })
    return { type: 'DROP', tag: `${caller}.${number}`, seen: place(state), upTo }
  },
  crash() {
    return thereIsNoSuchVariable
  },
  post({ state, caller, reject }, page, number) {
    if (caller !== `chaos:${userOf(page)}`) throw new Error(`a call of page ${page} ran for ${caller}`)
    if (number % 7 === 0) reject('not this number')
    return append(state, page, number, 0)
  },
}

export function reduce(state, action) {
  const entries = [...state.entries, `${action.tag}@${action.seen}`]
  if (action.type !== 'DROP') return { dropped: state.dropped, entries }
  const dropped = Math.max(state.dropped, action.upTo)
  return { dropped, entries: entries.slice(dropped - state.dropped) }
}

export function invariant(state) {
  return state.entries.every((entry, nth) => entry.endsWith(`@${state.dropped + nth}`))
}

// For users. A run with released nodes omits the rest of this file, which needs format level 3.

// Pages call this method, too. Its entry must never appear.
export const internal = {
  grant: ({ state }, page, number) => append(state, page, number, 0),
}

// Both views reveal their state's index. `tail` is shared between users, and is long enough to be sent as patches.
export const views = {
  tail({ state }) {
    const entries = state.entries.slice(-40)
    return { dropped: place(state) - entries.length, entries }
  },
  mine: ({ state, caller }) => ({ caller, place: place(state) }),
}
