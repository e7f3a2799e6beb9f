// Accounts in groups of four, each in a room such as `7-2`. Money stays in its group, whose balances add up to 0.
export const rooms = true
export const initialState = { balance: 0, bookings: [], filler: '', closesAt: null, closed: false }

/** @typedef {import('../../../packages/conflux').Context<any>} Context */

/** @param {string | null} room @param {number} nth */
const inGroup = (room, nth) => `${room?.split('-')[0]}-${nth}`

export const methods = {
  /** Pays other accounts of the group. @param {Context} context @param {string} id @param {number[]} others @param {number} amount */
  pay({ room, also }, id, others, amount) {
    for (const nth of others) also(inGroup(room, nth), 'receive', [id, amount])
    return { id, amount: -amount * others.length }
  },
}

export const internal = {
  /** @param {Context} context @param {string} id @param {number} amount */
  receive: ({ reject }, id, amount) => (amount === 13 ? reject('an unlucky amount') : { id, amount }),
  /** @param {Context} context @param {number} bytes */
  fill: (context, bytes) => ({ changes: { filler: 'x'.repeat(bytes) } }),
  /** @param {Context} context */
  close: ({ state, elapsed }) =>
    state.bookings.length > 0 ? { changes: { closesAt: elapsed + 200 } } : null,
  /** The first account of a group gets the others' balances, and closes last. @param {Context} context */
  settle({ state, room, also }) {
    if (room !== inGroup(room, 0)) also(inGroup(room, 0), 'take', [state.balance])
    return {
      changes: { closesAt: null, closed: true, balance: room === inGroup(room, 0) ? state.balance : 0 },
    }
  },
  /** @param {Context} context @param {number} amount */
  take: (context, amount) => ({ id: 'taken', amount }),
}

export const views = {
  /** @param {Pick<Context, 'room' | 'read'>} context */
  group: ({ room, read }) => [0, 1, 2, 3].map((nth) => read(inGroup(room, nth)).balance),
}

export const tables = {
  accounts: { from: '', columns: { balance: 'integer' } },
  bookings: { from: 'bookings.$nth.$part', columns: { nth: 'integer', value: 'json' } },
}

export const selects = {
  /** The balances of a group, and the sum of all. */
  books: {
    sql: `select (select coalesce(sum(balance), 0) from accounts) as total, json_group_object(room, balance) as balances
          from accounts where room between :room and :last`,
    rooms: 'all',
    scans: true,
    params: (/** @type {Context} */ { room }) => ({ last: inGroup(room, 3) }),
  },
}

/** @param {any} state */
export const wake = ({ closesAt }) => (closesAt === null ? null : { at: closesAt, method: 'settle' })

/** @param {any} state */
export const ended = ({ closed, balance }) => closed && balance === 0

/** @param {any} state @param {any} action */
export function reduce(state, { id, amount, changes }) {
  if (changes) Object.assign(state, changes)
  else Object.assign(state, { closed: false, balance: state.balance + amount }).bookings.push([id, amount])
}
