/** Measures a public catalogue. Each section returns rows that have conflux, its peer or control, and their ratio. */
import { setTimeout as sleep } from 'node:timers/promises'
import { comparison, median, shown, spread } from '../launcher/figures.js'
import { fail, until } from '../launcher/processes.js'
import { CATEGORIES, COLOURS, CREATED_MAX, PRICE_MAX, SORTS } from './listings.js'
import {
  FOLLOWED,
  FOLLOWERS,
  LISTINGS_PER_SHOP,
  ONLY_SHOP,
  startOnlyShop,
  startPeerShops,
  startShops,
} from './shops.js'
import { inGroups } from './stream.js'

/** @typedef {import('./shops.js').Market} Market */
/** @typedef {import('./shops.js').Card} Card */
/** @typedef {{ own: Market, peer: Market, conflux: string, listings: number, pages: number, rounds: number }} Setting */

const WARM_UP = 20
const QUERIES = 80
const LIKES = { count: 250, perSecond: 50 }
const FEW_PAGES = 2

/** @template T @param {T[]} list @param {number} nth */
const cycle = (list, nth) => list[nth % list.length]
const sortOf = (/** @type {number} */ nth) => cycle(Object.keys(SORTS), nth)

/** Returns the duration of a step in milliseconds. @param {() => Promise<unknown>} step */
async function timed(step) {
  const begun = performance.now()
  await step()
  return performance.now() - begun
}

/**
 * Sends the same queries to several subjects in turns, and returns the median latency of each subject for each round.
 * A query that fails is reported, and counts as infinitely slow.
 *
 * @param {[market: Market, select: string][]} subjects
 * @param {number} rounds
 * @param {(nth: number) => object} paramsOf must not repeat, because a node would reuse the result
 * @param {(rows: Card[]) => unknown} summaryOf must be equal for all subjects
 */
async function inTurns(subjects, rounds, paramsOf, summaryOf) {
  const users = await Promise.all(subjects.map(([market]) => market.signIn()))
  const latencies = subjects.map(() => /** @type {number[]} */ ([]))
  for (let nth = 0; nth < WARM_UP + rounds * QUERIES; nth++) {
    const params = paramsOf(nth)
    const summaries = new Set()
    for (const [position, [, select]] of subjects.entries()) {
      // The pause keeps each user within their share of the time.
      await sleep(5 + Math.random() * 10)
      const begun = performance.now()
      try {
        const rows = await users[position].query(select, params)
        latencies[position].push(performance.now() - begun)
        summaries.add(summaryOf(rows))
      } catch (error) {
        if (!latencies[position].includes(Infinity)) console.log(`  ${select} has failed: ${error}`)
        latencies[position].push(Infinity)
      }
    }
    if (summaries.size > 1) fail(`the results differ for ${JSON.stringify(params)}`)
  }
  for (const user of users) user.close()
  return Array.from({ length: rounds }, (_, round) => {
    const first = WARM_UP + round * QUERIES
    return latencies.map((all) => median(all.slice(first, first + QUERIES)))
  })
}

/** Compares the first subject with each of the others. @param {string} title @param {string[]} others @param {number[][]} medians */
const beside = (title, others, medians) =>
  others.map((other, nth) => {
    const pairs = medians.map(([own, ...rest]) => [own, rest[nth]])
    return comparison(`${nth === 0 ? title : 'the same'}, beside ${other}`, 'ms', pairs)
  })

const idsOf = (/** @type {Card[]} */ rows) => rows.map(({ id }) => id).join()

/** @param {number} nth @param {string} sort */
const filterOf = (nth, sort) => ({ category: cycle(CATEGORIES, nth), priceMax: PRICE_MAX / 2 + nth, sort })

/** @param {Setting} setting */
async function matches({ own, peer, conflux, listings, rounds }) {
  const control = await startOnlyShop(conflux, listings)
  const texts = COLOURS.flatMap((colour) => CATEGORIES.map((category) => `${colour} ${category}`))
  const medians = await inTurns(
    [
      [own, 'matches'],
      [peer, 'matches'],
      [control, 'matches'],
      [control, 'matchesOfShop'],
    ],
    rounds,
    (nth) => ({ text: ' '.repeat(nth / texts.length) + cycle(texts, nth), shop: ONLY_SHOP }),
    (rows) => rows.length,
  )
  control.stop()
  const others = ['PostgreSQL', 'all listings in one room', '`words` in that room']
  return beside(`the best 50 of about ${shown(listings / texts.length)} matches`, others, medians)
}

/** @param {Setting} setting */
async function filter({ own, peer, rounds }) {
  /** @type {[Market, string][]} */
  const both = [
    [own, 'catalogue'],
    [peer, 'catalogue'],
  ]
  const byPrice = await inTurns(
    both,
    rounds,
    (nth) => filterOf(nth, cycle(['cheap', 'dear'], Math.floor(nth / CATEGORIES.length))),
    idsOf,
  )
  const byDate = await inTurns(
    [...both, [own, 'catalogueWithPlus']],
    rounds,
    (nth) => filterOf(nth, 'newest'),
    idsOf,
  )
  return [
    ...beside('a page of a category up to a price, sorted by price', ['PostgreSQL'], byPrice),
    ...beside('that page sorted by date', ['PostgreSQL', '`+price`'], byDate),
  ]
}

/** @param {Setting} setting */
async function feed({ own, peer, rounds }) {
  const rows = []
  for (const [sellers, prefix] of [
    [`${FOLLOWED} sellers`, 'u'],
    ['no seller', 'newcomer'],
  ]) {
    const medians = await inTurns(
      [
        [own, 'feed'],
        [own, 'crossFeed'],
        [peer, 'feed'],
      ],
      rounds,
      (nth) => ({ follower: prefix + (nth % FOLLOWERS), before: CREATED_MAX + nth }),
      idsOf,
    )
    rows.push(...beside(`a feed of ${sellers} by a plain join`, ['`cross join`', 'PostgreSQL'], medians))
  }
  return rows
}

/** Opens pages of the catalogue, each for a user of its own. `hidden` has the listings that no page shows. @param {Market} market @param {number} count @param {number} listings */
async function openPages(market, count, listings) {
  const pages = Array.from({ length: count }, () => ({
    rows: /** @type {Card[]} */ ([]),
    hasLostRows: false,
  }))
  const users = /** @type {import('./shops.js').Shopper[]} */ ([])
  await inGroups(count, async (nth) => {
    const page = pages[nth]
    const user = await market.signIn()
    users.push(user)
    const category = cycle([undefined, ...CATEGORIES], Math.floor(nth / 3))
    await user.watch({ category, sort: sortOf(nth) }, (rows) => {
      page.hasLostRows ||= rows.length < page.rows.length
      page.rows = rows
    })
  })
  const visible = new Set(pages.flatMap(({ rows }) => rows.map(({ id }) => id)))
  const hidden = Array.from({ length: listings }, (_, id) => id).filter((id) => !visible.has(id))
  return { pages, hidden, close: () => users.forEach((user) => user.close()) }
}

/** Opens pages, and likes listings that none of them shows. @param {Market} market @param {number} count @param {number} listings */
async function likeAmong(market, count, listings) {
  const { hidden, close } = await openPages(market, count, listings)
  const user = await market.signIn()
  // The node first finishes the work for the pages that have opened or closed.
  await sleep(1000)
  const usage = market.usage ?? (() => ({ cpu: 0, runs: 0 }))
  const before = await usage()
  const begun = performance.now()
  const calls = []
  for (let nth = 0; nth < LIKES.count; nth++) {
    await sleep(Math.max(0, begun + (nth * 1000) / LIKES.perSecond - performance.now()))
    const id = hidden[Math.floor(Math.random() * hidden.length)]
    calls.push(timed(() => user.like(id)))
  }
  const delay = median(await Promise.all(calls))
  const after = await usage()
  user.close()
  close()
  return {
    delay,
    cpu: (after.cpu - before.cpu) / LIKES.count,
    runs: (after.runs - before.runs) / LIKES.count,
  }
}

/** @param {Setting} setting */
async function likes({ own, peer, listings, pages, rounds }) {
  const results = []
  for (let round = 0; round < rounds; round++) {
    const many = await likeAmong(own, pages, listings)
    const few = await likeAmong(own, FEW_PAGES, listings)
    results.push({ many, few, ofPeer: await likeAmong(peer, pages, listings) })
  }
  const cpu = results.map(({ many, few }) => [many.cpu, few.cpu])
  const runs = [results.map(({ many }) => many.runs), results.map(({ few }) => few.runs)]
  const delays = results.map(({ many, few }) => [many.delay, few.delay])
  const besidePeer = results.map(({ many, ofPeer }) => [many.delay, ofPeer.delay])
  const title = `a like that changes no page, among ${shown(pages)} pages and among ${FEW_PAGES}`
  return [
    comparison(`${title}: processor time`, 'us', cpu),
    ['the same: runs of selects', ...runs.map((values) => spread(values)), ''],
    comparison('the same: median delay', 'ms', delays),
    comparison(`its delay among ${shown(pages)} pages, beside PostgreSQL`, 'ms', besidePeer),
  ]
}

/** Adds a column while pages are open, and while one user likes and another queries. @param {Market} market @param {number} count @param {number} listings */
async function deployAmong(market, count, listings) {
  const { pages, hidden, close } = await openPages(market, count, listings)
  const [liker, reader] = await Promise.all([market.signIn(), market.signIn()])
  const ended = new AbortController()
  const latencies = /** @type {number[]} */ ([])
  let refused = 0

  /** @param {(nth: number) => Promise<unknown>} step */
  async function repeat(step) {
    for (let nth = 0; !ended.signal.aborted; nth++) {
      await step(nth)
      await sleep(20)
    }
  }
  /** @param {number} nth */
  async function query(nth) {
    const params = { priceMax: PRICE_MAX + nth, sort: 'cheap' }
    latencies.push(await timed(() => reader.query('catalogue', params).catch(() => (refused += 1))))
  }
  const loads = [repeat(query), repeat((nth) => liker.like(cycle(hidden, nth * 7919)))]
  const duration = await timed(async () => {
    await market.addColumn()
    await until('the new column', () => pages.every(({ rows }) => market.isUpToDate(rows)), 600)
  })
  ended.abort()
  await Promise.all(loads)
  const lost = pages.filter(({ hasLostRows }) => hasLostRows).length
  for (const user of [liker, reader]) user.close()
  close()
  return { refused, lost, latencies, duration }
}

/** @param {Setting} setting */
async function deploy({ own, peer, listings, pages }) {
  const both = [await deployAmong(own, pages, listings), await deployAmong(peer, pages, listings)]
  const refusals = both.map(({ refused, latencies }) => `${shown(refused)} of ${shown(latencies.length)}`)
  const losses = both.map(({ lost }) => `${shown(lost)} of ${shown(pages)}`)
  return [
    ['a deploy that adds a column, beside PostgreSQL: refused selects', ...refusals, ''],
    ['the same: pages that lose their rows', ...losses, ''],
    comparison('the same: the slowest select', 'ms', [both.map(({ latencies }) => Math.max(...latencies))]),
    comparison('the same: duration', 's', [both.map(({ duration }) => duration / 1000)]),
  ]
}

const SECTIONS = { matches, filter, feed, likes, deploy }

/** Runs the chosen sections. @param {import('../launcher/options.js').Run & { chosen: string[] }} run @param {(step: string) => void} report */
export async function catalogue({ conflux, rounds, scale, chosen }, report) {
  const sections = Object.entries(SECTIONS).filter(([name]) => chosen.includes(name))
  if (sections.length === 0) return []
  // The open pages would show all listings of a smaller catalogue.
  const listings = LISTINGS_PER_SHOP * Math.max(100, Math.round(5000 * scale))
  const pages = Math.round(1000 * scale)
  report(`filling the catalogue with ${shown(listings)} listings`)
  const [own, peer] = await Promise.all([startShops(conflux, listings), startPeerShops(listings)])
  const rows = []
  for (const [name, measure] of sections) {
    report(name)
    const measured = await measure({ own, peer, conflux, listings, pages, rounds })
    // A later section may fail, so each section shows its figures at once.
    for (const row of measured) console.log(`  ${row.join(' | ')}`)
    rows.push(...measured)
  }
  own.stop()
  peer.stop()
  return rows
}
