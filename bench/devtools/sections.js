/** The measurements. Each one fails if the page or the node shows a wrong value. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { browsing, openWindow, startNode } from './subjects.js'

/** @typedef {{ conflux: string, rounds: number, scale: number, record: (figure: string, value: number) => void }} Run */
/** @typedef {import('puppeteer-core').Page} Page */

const { click, launchBrowser, shows, textOf, type } = browsing

/** Returns a condition that holds for this long. @param {number} seconds */
const during =
  (seconds, end = performance.now() + seconds * 1000) =>
  () =>
    performance.now() < end

/** @param {() => Promise<unknown>} work */
const timed = (work, begun = performance.now()) => work().then(() => performance.now() - begun)

/** Gives a section a node with `itemsOf(scale)` items, and Chromium.
 * @param {(scale: number) => number} itemsOf @param {(run: Run, node: Awaited<ReturnType<typeof startNode>>, browser: import('puppeteer-core').Browser) => Promise<void>} measure */
const section = (itemsOf, measure) => async (/** @type {Run} */ run) => {
  const node = await startNode(run.conflux, itemsOf(run.scale))
  const browser = await launchBrowser()
  await measure(run, node, browser).finally(() => browser.close().finally(node.stop))
}

/** Returns the index that State shows, which must equal its counter. @param {Page} page */
async function shownIndex(page) {
  const text = await textOf(page, '#panel-state .toolbar, #panel-state [role=tree] > :nth-child(2)')
  const [, index, counter] =
    /State at index (\d+)[^\n]*\s+counter\s+(\d+)/.exec(text) ?? assert.fail(`State shows: ${text}`)
  // The tree is drawn before the label.
  if (counter !== index) await shows(page, '#panel-state', new RegExp(`State at index ${counter}\\b`))
  return Number(counter)
}

/** @param {Page} page @param {string} url */
const openState = (page, url) =>
  page.goto(`${url}#tab=state`).then(() => shows(page, '#panel-state .toolbar', 'State at index'))

export const load = section(
  () => 100,
  async ({ rounds, scale, record }, node, browser) => {
    const rate = 10_000 * scale
    /** @param {number} seconds */
    const turn = (seconds) => node.perform(during(Math.max(2, seconds * scale)), rate)
    await turn(2)
    for (let round = 0; round < rounds; round++) {
      const closed = await turn(5)
      record('no page: actions/s', closed.rate)
      record('no page: node CPU for each action, µs', closed.cpu)
      for (const tab of ['Actions', 'State']) {
        const { page, figures } = await openWindow(browser)
        if (tab === 'State')
          await openState(page, node.url)
            .then(() => click(page, 'counter', '[role=treeitem]'))
            .then(() => shows(page, '#panel-state h2', 'state.counter'))
            .then(() => click(page, 'Watch'))
        else await page.goto(node.url)
        await (tab === 'State' ? shows(page, '.watch', /changes? between/) : shows(page, '.calls', 'count'))
        await figures()
        // A watch works for up to 250 ms and then rests 40 times as long. The turn must span that cycle.
        const open = await turn(tab === 'State' ? 11 : 5)
        const [footer, { last }] = await Promise.all([textOf(page, '.footer'), node.ask('/inspect/history')])
        const { longest, p99, work, elements } = await figures()
        record(`${tab}: actions/s`, open.rate)
        record(`${tab}: node CPU for each action, relative to no page`, open.cpu / closed.cpu)
        record(`${tab}: work that the node reports, % of the time`, work)
        record(`${tab}: longest frame gap, ms`, longest)
        record(`${tab}: 99th-percentile frame gap, ms`, p99)
        record(`${tab}: elements`, elements)
        if (tab === 'Actions')
          record('Actions: says that it samples (1 is yes)', Number(footer.includes('Sampling')))
        else record('State: the tree is behind by, s', (last - (await shownIndex(page))) / open.rate)
        if (tab === 'State')
          record(
            'State: the watch is behind by, s',
            (last - Number(/ and (\d+)/.exec(await textOf(page, '.watch'))?.[1])) / open.rate,
          )
        await page.close()
      }
    }
  },
)

/** @param {Run} run */
export async function audit({ conflux, rounds, scale, record }) {
  /** A new node for each turn keeps the background work of one turn out of the next. @param {string[]} [flags] */
  async function turn(flags) {
    const node = await startNode(conflux, 100, flags)
    return node
      .perform(during(0.5))
      .then(() => node.perform(during(Math.max(1, 3 * scale))))
      .finally(node.stop)
  }
  for (let round = 0; round < rounds; round++) {
    const plain = await turn([])
    const audited = await turn()
    record('without options: node CPU for each action, µs', plain.cpu)
    record('`--audit --history`: node CPU for each action, relative', audited.cpu / plain.cpu)
    record('`--audit --history`: actions/s, relative', audited.rate / plain.rate)
  }
}

export const history = section(
  () => 0,
  async ({ rounds, scale, record }, node, browser) => {
    // The oldest call is the only one of this method.
    await node.ask('/perform', { method: 'fill', args: [100] })
    await node.perform((calls) => calls < 100_000 * scale)
    const { first, last } = await node.ask('/inspect/history')
    record('retained actions', last - first)
    for (let round = 0; round < rounds; round++) {
      const { page, figures } = await openWindow(browser)
      /** @param {string} row @param {number} index */
      const lists = (row, index) => shows(page, `.call${row} .c-index`, new RegExp(`^${index}$`))
      record(
        'load the page and show the list, ms',
        await timed(() => page.goto(node.url).then(() => lists(':first-child', last))),
      )
      await type(page, 'Search calls', 'fill')
      record('search for the oldest call, with 200 ms of debounce, ms', await timed(() => lists('', 1)))
      await type(page, 'Search calls', '').then(() => lists(':first-child', last))
      for (const [name, index] of Object.entries({ first: 1, middle: Math.floor(last / 2), last })) {
        await type(page, 'Index', String(index))
        record(
          `travel to the ${name} index, until Actions and then State show it, ms`,
          await timed(async () => {
            await page.keyboard.press('Enter').then(() => lists('[aria-current]', index))
            await page
              .click('#tab-state')
              .then(() => shows(page, '#panel-state .toolbar', new RegExp(`State at index ${index}$`)))
          }),
        )
        assert.equal(await shownIndex(page), index)
        await page.click('#tab-actions')
      }
      record('longest frame gap, ms', (await figures()).longest)
      await page.close()
    }
  },
)

export const past = section(
  (scale) => 100_000 * scale,
  async ({ rounds, scale, record }, node) => {
    const { last: filled } = await node.ask('/inspect/history')
    const actions = Math.ceil(100_000 * scale)
    // The newest 16,384 actions may be in memory.
    await node.perform((calls) => calls < actions + 16_384)
    record('state, MB', (await node.ask('/inspect/tree', {})).value.bytes / 1e6)
    /** Each returns the counter. @type {Record<string, (index: number) => Promise<number>>} */
    const reads = {
      '/inspect/tree': async (index) =>
        Number((await node.ask('/inspect/tree', { at: { index } })).children[0].text),
      '/state?index=': async (index) =>
        Number(
          /"counter":(\d+)/.exec(await (await fetch(new URL(`/state?index=${index}`, node.url))).text())?.[1],
        ),
    }
    for (let round = 0; round < rounds; round++) {
      for (const [route, read] of Object.entries(reads)) {
        let slowest = 0
        for (const index of Array.from({ length: 20 }, () => filled + randomInt(actions))) {
          // The empty initial state displaces the cached segment and the rebuilt state.
          await node.ask('/inspect/watch', { from: 0, to: 0 })
          slowest = Math.max(slowest, await timed(async () => assert.equal(await read(index), index)))
        }
        record(`slowest of 20 cold states through \`${route}\`, ms`, slowest)
      }
    }
  },
)

export const large = section(
  (scale) => 1_000_000 * scale,
  async ({ rounds, scale, record }, node, browser) => {
    /** Runs `work` under a light load. @param {() => Promise<unknown>} work */
    async function loaded(work, isDone = false) {
      return (await Promise.all([node.perform(() => !isDone, 100), work().finally(() => (isDone = true))]))[0]
    }
    record('state, MB', (await node.ask('/inspect/tree', {})).value.bytes / 1e6)
    // A node compares and saves a new state in the background.
    await node.ask('/snapshot', {}).then(() => loaded(() => sleep(3000 * scale)))
    const closed = await loaded(() => sleep(Math.max(2000, 8000 * scale)))
    record('100 actions/s, no page: node CPU, % of a core', closed.percent)
    record('100 actions/s, no page: longest perform, ms', closed.longest)
    for (let round = 1; round <= rounds; round++) {
      const { page, figures } = await openWindow(browser)
      const opening = await loaded(async () => {
        record('load the page and show the root, ms', await timed(() => openState(page, node.url)))
        record(
          'expand the list of items, ms',
          await timed(() =>
            click(page, 'items', '[role=treeitem]').then(() => shows(page, '[aria-level="3"]', 'item 99.')),
          ),
        )
      })
      record('longest perform meanwhile, ms', opening.longest)
      record('longest frame gap, ms', (await figures()).longest)
      // The page rests in proportion to the node's work, so only whole cycles of rest and refresh give its share.
      async function cycle() {
        const index = await shownIndex(page)
        const isPatient = during(300)
        while ((await shownIndex(page)) === index)
          await sleep(250).then(() => assert(isPatient(), 'State did not refresh within 300 s'))
      }
      if (round === rounds) {
        // The first refresh after a click comes early.
        await loaded(() => shows(page, '#panel-state h2', 'state.items').then(cycle))
        const open = await loaded(async () =>
          record('left open: time between refreshes, s', (await timed(cycle)) / 1000),
        )
        record('left open: node CPU, % of a core', open.percent)
        record('left open: longest perform, ms', open.longest)
        record('left open: longest frame gap, ms', (await figures()).longest)
      }
      await page.close()
    }
  },
)
