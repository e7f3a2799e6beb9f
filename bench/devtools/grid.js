/** Measures the pages of the grid in the tab Tables. */
import { sourceOf } from '../../crates/http/devtools/grid-sources.js'
import { pageStatement } from '../../crates/http/devtools/grid-sql.js'
import { startCluster } from '../launcher/cluster.js'
import { kill } from '../launcher/processes.js'
import { browsing } from './subjects.js'

const ROWS_PER_ROOM = 1000

/**
 * The positions of the grid, as its address has them. A mark in the middle of the rows begins a deep page.
 *
 * @type {Record<string, import('../../crates/http/devtools/grid-sql.js').Position>}
 */
const POSITIONS = {
  'the first page': {},
  'the last page': { backward: true },
  'sorted by a text': { sort: 'title' },
  'sorted by a name': { sort: 'owner' },
  'sorted against the order of the rows': { sort: 'created', descending: true },
  'filtered and sorted': { sort: 'price', filters: { title: '99' } },
  'a filter that nothing matches': { filters: { owner: 'Ärger' } },
  'sorted by a text, in the middle': { sort: 'title', beyond: marks('item 5') },
  'sorted by a name, in the middle': { sort: 'owner', beyond: marks('Bo 9') },
}

/**
 * @param {string} value
 * @returns {import('../../crates/http/devtools/grid-sql.js').Mark[]}
 */
function marks(value) {
  return [value, '', 0].map((part) => [part, 0])
}

/**
 * Runs in the page. Returns the time from a change of the address until the frame that has the rows.
 *
 * @param {object} position
 * @returns {Promise<number>}
 */
function turnTo(position) {
  const begun = performance.now()
  const pager = /** @type {Element} */ (document.querySelector('.data-grid .pager'))
  return new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      observer.disconnect()
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - begun)))
    })
    observer.observe(pager, { childList: true })
    location.hash = String(
      new URLSearchParams({ tab: 'tables', table: 'items', position: JSON.stringify(position) }),
    )
  })
}

/** @param {import('./sections.js').Run} run */
export async function grid({ conflux, rounds, scale, record }) {
  const job = /** @type {const} */ ({ subject: 'script', conflux, server: '' })
  const {
    nodes: [{ pid, http }],
    ask,
  } = await startCluster(job, new URL('containers/shops.js', import.meta.url), [], ['grid'])
  const browser = await browsing.launchBrowser()
  try {
    for (let room = 0; room < Math.max(1, 100 * scale); room++)
      await ask('/perform', {
        room: `shop/${room}`,
        method: 'fill',
        args: [room * ROWS_PER_ROOM, ROWS_PER_ROOM],
      })
    const source = sourceOf((await ask('/tables')).tables[0])
    const url = `http://${http}/devtools/#tab=tables&position=${encodeURIComponent('{"sort":"price"}')}&table=items`
    const { page } = await browsing.openPage({ after() {} }, browser, url)
    await browsing.shows(page, '.data-grid', /100 of/)
    for (let round = 0; round < rounds; round++) {
      for (const [name, position] of Object.entries(POSITIONS)) {
        // A count follows each page, and must not run beside the next one.
        await page.waitForNetworkIdle({ idleTime: 100 })
        const begun = performance.now()
        await ask('/sql', pageStatement(source, position))
        record(`${name}: the node's answer, ms`, performance.now() - begun)
        record(`${name}: until the page shows it, ms`, await page.evaluate(turnTo, position))
      }
    }
  } finally {
    await browser.close()
    kill(pid)
  }
}
