// The subject of `lookups.rs`: people with unique handles and with items, and the room `site`, which starts jobs and bans users.
//
// An import may put back a single room, so no rule relates the states of two rooms. A mutation that sees a wrong result records
// it in `error`, which the invariant reports.

export const rooms = true

const PEOPLE = ['r0', 'r1', 'r2', 'r3', 'r4', 'r5', 'r6']
const HANDLES = ['anna', 'ben', 'cleo', 'dan', 'Anna', 'Ben']
const KEYS = ['x', 'y', 'z']
const PRICES = [0, 1, 2, 3]

/** The number of items with one price, in all rooms. */
const QUOTA = 5

/** A handle with a capital letter can make the upgrade fail, so it is released after this many milliseconds. */
const CAPITAL_MS = 4000

export const initialState = {
  handle: null,
  releaseAt: null,
  items: {},
  reservation: null,
  visits: {},
  tallies: {},
  banned: null,
  error: null,
}

export const tables = {
  profiles: {
    from: '',
    columns: { handle: 'text' },
    unique: [{ columns: ['handle'], message: 'That handle is taken.' }],
  },
  items: { from: 'items.$name', columns: { price: 'integer' }, indexes: [['price']] },
}

export const version = 2

export function migrate(state) {
  const items = Object.entries(state.items).map(([name, { price }]) => [name, { price: Math.min(price, 2) }])
  return { ...state, handle: state.handle?.toLowerCase() ?? null, items: Object.fromEntries(items) }
}

function setHandle({ state, elapsed }, handle) {
  state.handle = handle
  state.releaseAt = handle === null || handle === handle.toLowerCase() ? null : elapsed + CAPITAL_MS
}

const list = ({ find }, from, to, options) => find('items', { price: { gte: from, lte: to } }, options)

const text = (rows) => rows.map(({ room, name, price }) => `${room}.${name}=${price}`).join(' ')

export function beforeMutation({ caller, read, reject }) {
  if (read('site').banned === caller) reject('You are banned.')
}

export const mutations = {
  claim: setHandle,

  swap(call, other) {
    call.also(other, 'receive', [call.state.handle])
    setHandle(call, call.read(other).handle)
  },

  give({ also }, other, handle) {
    also(other, 'receive', [handle])
  },

  owner: ({ find }, handle) => find('profiles', { handle }),

  add({ state, caller, count, read, reject }, name, price) {
    if (count('items', { price }) >= QUOTA) reject('Too many items have that price.')
    if (caller !== null && read('site').banned === caller) state.error = 'a banned user has added an item'
    state.items[name] = { price }
  },

  drop({ state }, name) {
    delete state.items[name]
  },

  fill({ also }, price) {
    for (const [position, room] of PEOPLE.entries()) also(room, 'stock', [price, position])
  },

  list,

  // The replay of a lookup shares its statement with the leader. This comparison shares nothing, but wakes all rooms.
  audit(call, from, to, options) {
    const itemsOf = (room) => KEYS.map((name) => ({ room, name, price: call.read(room).items[name]?.price }))
    const matching = PEOPLE.flatMap(itemsOf).filter(({ price }) => price >= from && price <= to)
    const sorted = matching.toSorted((one, other) => one.price - other.price)
    const expected = text((options.desc ? sorted.toReversed() : sorted).slice(0, options.limit))
    const found = text(list(call, from, to, options))
    if (found !== expected) call.state.error = `a lookup has found [${found}] instead of [${expected}]`
  },

  checkout({ also, uuid }, seller) {
    const cart = uuid()
    for (const position of [0, 1, 2]) also(seller, 'reserve', [cart, position])
  },

  announce({ also }, price, failingMs) {
    also('site', 'startAnnouncement', [price, failingMs])
  },

  erase({ also }, price) {
    also('site', 'startErasure', [price])
  },
}

export const internalMutations = {
  receive: setHandle,

  release(call) {
    const { handle } = call.state
    setHandle(call, handle === handle?.toLowerCase() ? handle : null)
  },

  stock({ state, count }, price, earlier) {
    if (count('items', { price }) < earlier)
      state.error = 'a lookup has missed an earlier mutation of its call'
    state.items.x = { price }
  },

  reserve({ state }, cart, position) {
    const isNext = position === 0 || state.reservation === `${cart} ${position - 1}`
    if (!isNext) state.error = 'a mutation has missed the change of the one before it'
    state.reservation = `${cart} ${position}`
  },

  ban({ state }, user) {
    state.banned = user
  },

  startAnnouncement({ state, each, elapsed, uuid }, price, failingMs) {
    const id = uuid()
    state.tallies[id] = 0
    each('items', { price }, 'visit', [id, elapsed + failingMs], { done: 'announced' })
  },

  visit({ state, room, elapsed, also, reject }, id, failsUntil) {
    if (room === 'r1') reject('This room wants no news.')
    if (room === 'r2' && elapsed < failsUntil) throw new Error('This room fails on purpose.')
    if (Object.hasOwn(state.visits, id)) state.error = 'a job has visited the room twice'
    state.visits[id] = true
    also('site', 'tally', [id])
  },

  tally({ state }, id) {
    state.tallies[id] += 1
  },

  announced({ state }, counts, id) {
    if (counts.rooms !== state.tallies[id])
      state.error = `a job counts ${counts.rooms} of ${state.tallies[id]} visits`
    delete state.tallies[id]
  },

  startErasure({ each }, price) {
    each('items', { price }, 'forget', [price])
  },

  forget({ state }, price) {
    for (const name of KEYS) if (state.items[name]?.price === price) delete state.items[name]
  },
}

export const wake = ({ releaseAt }) => (releaseAt === null ? null : { at: releaseAt, method: 'release' })

export const views = { handle: ({ state }) => state.handle }

export const invariant = ({ error }) => error ?? true

export function sample({ state, room, read, random }) {
  const pick = (choices) => choices[Math.floor(random() * choices.length)]
  if (room === 'site') return ['ban', pick([null, null, 'u1'])]
  const other = pick(PEOPLE.filter((person) => person !== room))
  const price = pick(PRICES)
  const range = [price, price + pick([0, 1, 3]), { limit: pick([1, 2, 4, 30]), desc: random() < 0.3 }]
  const weighted = [
    [3, ['claim', pick([...HANDLES, null])]],
    [1, ['claim', read(other).handle]],
    [1, ['swap', other]],
    [2, ['give', other, pick(HANDLES)]],
    [2, ['owner', pick(HANDLES)]],
    [6, ['add', pick(KEYS), price]],
    [2, ['drop', pick([...Object.keys(state.items), 'x'])]],
    [1, ['fill', price]],
    [5, ['list', ...range]],
    [1, ['audit', ...range]],
    [1, ['checkout', pick(PEOPLE)]],
    // The room `r2` fails never, at first, or until the run ends.
    [1, ['announce', price, pick([0, 0, 0, 3000, 3_600_000])]],
    [1, ['erase', price]],
  ]
  return pick(weighted.flatMap(([weight, call]) => Array(weight).fill(call)))
}
