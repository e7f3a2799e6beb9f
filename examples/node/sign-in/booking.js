// The whole service. A customer holds seats and then confirms them. The cluster frees a hold that is not confirmed in time.

/** @typedef {{ holder: string, name: string, until: number | null }} Booking `until`: the end of a hold, or null once confirmed */
/** @typedef {{ holdMs: number, taken: Record<string, Booking> }} State */
/** @typedef {{ name?: unknown, roles?: unknown } | null} Claims the payload of the caller's token */
/** @typedef {{ state: State, caller: string | null, claims: Claims, reject: (message: string) => never }} ViewContext */
/** @typedef {ViewContext & Pick<import('conflux').MutationContext<State>, 'time' | 'schedule' | 'cancel'>} Context */

const ROWS = ['A', 'B', 'C', 'D', 'E'].map((row) => [1, 2, 3, 4, 5, 6, 7, 8].map((number) => row + number))
const SEATS = ROWS.flat()
const CUSTOMER_SEATS_MAX = 4

/** @type {State} */
export const initialState = { holdMs: 120_000, taken: {} }

// Users may call these mutations, with any arguments. Only `caller` and `claims` are verified.
export const mutations = {
  /** @param {Context} context @param {string} seat */
  hold({ state, caller, claims, time, schedule, reject }, seat) {
    if (!isSignedIn(caller)) return reject('Sign in to choose a seat.')
    if (!SEATS.includes(seat)) return reject('There is no such seat.')
    if (state.taken[seat]) return reject(`${seat} is taken.`)
    if (seatsOf(state, caller).length >= CUSTOMER_SEATS_MAX)
      return reject(`You can have at most ${CUSTOMER_SEATS_MAX} seats.`)
    const until = time + state.holdMs
    state.taken[seat] = { holder: caller, name: nameOf(caller, claims), until }
    schedule(seat, until, 'expire', [seat])
  },

  /** Confirms all of the seats, or none. @param {Context} context @param {string[]} seats */
  confirm({ state, caller, cancel, reject }, seats) {
    if (!Array.isArray(seats) || seats.length === 0) return reject('Choose a seat first.')
    const own = seatsOf(state, caller)
    if (!seats.every((seat) => own.includes(seat)))
      return reject('You do not hold all of these seats. A hold may have ended.')
    for (const seat of seats) {
      state.taken[seat].until = null
      cancel(seat)
    }
  },

  /** Frees one of the caller's seats. An administrator can free any seat. @param {Context} context @param {string} seat */
  release({ state, caller, claims, cancel, reject }, seat) {
    if (!SEATS.includes(seat)) return reject('There is no such seat.')
    if (!state.taken[seat]) return
    if (state.taken[seat].holder !== caller && !isAdmin(claims)) return reject(`${seat} is not yours.`)
    delete state.taken[seat]
    cancel(seat)
  },
}

// Only timers and operators may call these mutations.
export const internalMutations = {
  /** Ends a hold. The id of its timer is the seat. @param {Context} context @param {string} seat */
  expire({ state }, seat) {
    delete state.taken[seat]
  },

  /** Sets how long new holds last. @param {Context} context @param {number} seconds */
  setHoldTime({ state, reject }, seconds) {
    if (!Number.isInteger(seconds) || seconds < 1 || seconds > 3600)
      return reject(`a hold lasts 1 to 3600 seconds, got ${JSON.stringify(seconds)}`)
    state.holdMs = seconds * 1000
  },
}

// Users see these values, and nothing else of the state.
export const views = {
  /** This view does not read the caller, so a node runs it once for all pages. @param {ViewContext} context */
  seats: ({ state }) => ROWS.map((row) => row.map((seat) => ({ seat, isFree: !state.taken[seat] }))),

  /** @param {ViewContext} context */
  mine: ({ state, caller, claims }) => ({
    name: isSignedIn(caller) ? nameOf(caller, claims) : null,
    isAdmin: isAdmin(claims),
    seats: seatsOf(state, caller).map((seat) => ({ seat, until: state.taken[seat].until })),
  }),

  /** @param {ViewContext} context */
  all({ state, claims, reject }) {
    if (!isAdmin(claims)) return reject('Only administrators can see all bookings.')
    return SEATS.filter((seat) => state.taken[seat]).map((seat) => {
      const { holder, name, until } = state.taken[seat]
      return { seat, holder, name, until }
    })
  },
}

/** @param {string | null} caller @returns {caller is string} */
const isSignedIn = (caller) => caller !== null && !caller.startsWith('guest:')

/** @param {Claims} claims */
const isAdmin = (claims) => Array.isArray(claims?.roles) && claims.roles.includes('admin')

/** @param {string} caller @param {Claims} claims */
const nameOf = (caller, claims) => (typeof claims?.name === 'string' ? claims.name : caller)

/** @param {State} state @param {string | null} caller */
const seatsOf = ({ taken }, caller) => SEATS.filter((seat) => taken[seat]?.holder === caller)

// The remaining exports are for `conflux sim`.

/** @param {State} state */
export function invariant(state) {
  for (const [seat, { holder }] of Object.entries(state.taken)) {
    if (!SEATS.includes(seat)) return `the seat ${seat} does not exist`
    if (!isSignedIn(holder)) return `${holder} has ${seat} without being signed in`
    if (seatsOf(state, holder).length > CUSTOMER_SEATS_MAX) return `${holder} has too many seats`
  }
  return true
}

/** Uses one row and short holds, so that customers compete and holds end. @param {{ random: () => number }} context */
export function sample({ random }) {
  /** @type {<T>(items: T[]) => T} */
  const pick = (items) => items[Math.floor(random() * items.length)]
  const seat = pick(ROWS[0])
  return pick([
    ['hold', seat],
    ['hold', seat],
    ['confirm', [seat]],
    ['release', seat],
    ['setHoldTime', pick([1, 3, 10])],
  ])
}

/**
 * Changes everything that the caller must not learn: who has the other seats, and whether they are confirmed. The simulation
 * reports a leak if the caller's views or rejections change as a result.
 *
 * @param {State} state @param {string} caller @param {() => number} random @param {Claims} claims
 */
export function disguise(state, caller, random, claims) {
  if (isAdmin(claims)) return state
  for (const [seat, { holder }] of Object.entries(state.taken)) {
    if (holder === caller) continue
    const number = Math.floor(random() * 1e6)
    state.taken[seat] = {
      holder: `stranger-${seat}-${number}`,
      name: `Stranger ${number}`,
      until: random() < 0.5 ? null : number,
    }
  }
  return state
}
