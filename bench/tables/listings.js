/** The container of the catalogue: a room `shop/ID` has a seller's listings, and `user/ID` the sellers that a user follows or blocks. */

/** @typedef {{ title: string, details: string, category: string, colour: string, status: string, price: number, created: number, likes: number }} Listing */
/** @typedef {{ listings: Record<number, Listing> }} Shop */
/** @typedef {{ following: Record<string, true>, blocked: Record<string, true> }} Account */
/** @typedef {string | Record<string, string | Record<string, string>>} Part */

/** The benchmark deploys a copy of this file in which the value is `true`. */
const HAS_COLOUR = false

export const CATEGORIES = 'tickets bikes books clothes furniture music phones toys'.split(' ')
export const COLOURS = 'red blue green black white grey yellow brown pink silver'.split(' ')
export const PRICE_MAX = 50_000
export const CREATED_MAX = 1_000_000_000
const WORDS = 20_000

/** Returns a listing whose title starts with its colour and its category. A few of its other words are frequent, and most are rare. @param {number} id @returns {Listing} */
export function listingOf(id) {
  let seed = Math.imul(id + 1, 0x9e3779b1)
  function draw() {
    seed = Math.imul(seed ^ (seed >>> 15), 0x2c1b3c6d) + 0x297a2d39
    return (seed >>> 0) / 2 ** 32
  }
  const below = (/** @type {number} */ count) => Math.floor(draw() * count)
  const words = (/** @type {number} */ length) =>
    Array.from({ length }, () => `w${Math.floor(WORDS ** draw())}x`).join(' ')
  const colour = COLOURS[below(COLOURS.length)]
  const category = CATEGORIES[below(CATEGORIES.length)]
  return {
    title: `${colour} ${category} ${words(2)}`,
    details: words(15),
    category,
    colour,
    status: below(10) === 0 ? 'sold' : 'open',
    price: below(PRICE_MAX),
    created: below(CREATED_MAX),
    likes: 0,
  }
}

export const INDEXES = [
  ['seller', 'status', 'created'],
  ['status', 'created', 'id'],
  ['status', 'price', 'id'],
  ['status', 'category', 'created', 'id'],
  ['status', 'category', 'price', 'id'],
]
export const SORTS = {
  newest: 'order by created desc, id desc',
  cheap: 'order by price, id',
  dear: 'order by price desc, id desc',
}
const CARD = `id, seller, title, price, likes${HAS_COLOUR ? ', colour' : ''}`

/** A page depends on its caller, so two users share no run. @type {Part[]} */
export const PAGE = [
  `select ${CARD} from listings
   where status = 'open' and seller not in (select other from blocks where blocker = :caller)`,
  { category: 'and category = :category' },
  { priceMax: 'and price <= :priceMax' },
  { sort: SORTS },
  'limit 50',
]

/** The plus sign keeps SQLite from using an index for the price. */
const PAGE_WITH_PLUS = PAGE.with(2, { priceMax: 'and +price <= :priceMax' })

/** @param {'join' | 'cross join'} join */
export const feedBy = (join) =>
  `select ${CARD} from follows ${join} listings on seller = other
   where follower = :follower and status = 'open' and created < :before ${SORTS.newest} limit 50`

/** @param {string | Part[]} sql */
const ofAllRooms = (sql) => ({
  sql,
  rooms: 'all',
  params: (/** @type {unknown} */ _, /** @type {object} */ params) => params,
})

/** @param {string} query */
const searchBy = (query) => `select room, id, title from listings_text(${query}) order by rank limit 50`

const shop = {
  /** @type {Shop} */
  initialState: { listings: {} },
  /** @type {Record<string, (context: { state: Shop }, ...args: any[]) => void>} */
  mutations: {
    fill({ state }, first, count) {
      for (let id = first; id < first + count; id++) state.listings[id] = listingOf(id)
    },
    like({ state }, id) {
      state.listings[id].likes += 1
    },
  },
  tables: {
    listings: {
      from: 'listings.$id',
      columns: {
        id: 'integer',
        seller: 'roomId',
        title: 'text',
        details: 'text',
        category: 'text',
        status: 'text',
        price: 'integer',
        created: 'integer',
        likes: 'integer',
        ...(HAS_COLOUR ? { colour: 'text' } : {}),
      },
      indexes: INDEXES,
      search: ['title', 'details'],
    },
  },
  selects: {
    matches: ofAllRooms(searchBy('words_in_all(:text)')),
    matchesOfShop: ofAllRooms(searchBy('words(:text, :shop)')),
    catalogue: ofAllRooms(PAGE),
    catalogueWithPlus: ofAllRooms(PAGE_WITH_PLUS),
    feed: ofAllRooms(feedBy('join')),
    crossFeed: ofAllRooms(feedBy('cross join')),
  },
}

const user = {
  /** @type {Account} */
  initialState: { following: {}, blocked: {} },
  /** @type {Record<string, (context: { state: Account }, ...args: any[]) => void>} */
  mutations: {
    fill({ state }, followed, blocked) {
      for (const seller of followed) state.following[seller] = true
      state.blocked[blocked] = true
    },
  },
  tables: {
    follows: {
      from: 'following.$other',
      columns: { follower: 'roomId' },
      indexes: [['follower', 'other'], ['other']],
    },
    blocks: { from: 'blocked.$other', columns: { blocker: 'roomId' }, indexes: [['blocker', 'other']] },
  },
}

export const rooms = { shop, user }
