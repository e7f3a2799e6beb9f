/** The container of all sections. A room's name stands for its user, so no mutation checks its caller. */

/** @typedef {Record<string, (call: any, ...args: any[]) => unknown>} Functions */

/** The number of seats that may be taken at once. */
export const QUOTA = 100

/** Users can call only the kinds that have a view. */
const NO_DATA = { nothing: () => null }

const user = {
  initialState: {},
  views: NO_DATA,
  /** @type {Functions} */
  mutations: {
    // A handle of `null` never conflicts, so such a call writes its row without a lookup.
    signUp({ state }, handle) {
      state.profile = { handle }
    },
  },
  tables: {
    profiles: {
      from: 'profile',
      columns: { handle: 'text' },
      unique: [{ columns: ['handle'], message: 'That handle is taken.' }],
    },
  },
}

const seat = {
  initialState: {},
  views: NO_DATA,
  /** @type {Functions} */
  mutations: {
    take(call, event) {
      if (call.count('seats', { event }) >= QUOTA) call.reject('The event is full.')
      call.state.booking = { event }
    },
    release({ state }) {
      delete state.booking
    },
  },
  tables: { seats: { from: 'booking', columns: { event: 'text' }, indexes: [['event']] } },
}

const follower = {
  initialState: { following: {}, inbox: [] },
  views: NO_DATA,
  /** @type {Functions} */
  mutations: {
    follow({ state }, room) {
      state.following[room] = true
    },
  },
  /** @type {Functions} */
  internalMutations: {
    listed({ state }, listing) {
      state.inbox.push(listing)
    },
  },
  tables: { follows: { from: 'following.$other', indexes: [['other']] } },
}

const seller = {
  initialState: { announced: [] },
  /** @type {Functions} */
  mutations: {
    announce(call, listing) {
      call.each('follows', { other: call.room }, 'listed', [listing], { done: 'announced' })
    },
  },
  /** @type {Functions} */
  internalMutations: {
    announced({ state }, counts) {
      state.announced.push(counts)
    },
  },
  /** @type {Functions} */
  views: { announced: ({ state }) => state.announced },
}

const counter = {
  initialState: { count: 0 },
  views: NO_DATA,
  /** @type {Functions} */
  mutations: {
    add({ state }) {
      state.count += 1
    },
  },
}

export const rooms = { user, seat, follower, seller, counter }
