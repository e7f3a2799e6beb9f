/** One synced node with its callers, and the devtools page in Chromium. */
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../launcher/cluster.js'
import { cpuOf, kill } from '../launcher/processes.js'

/** The helpers of the page's tests. They are not type-checked, so the compiler must not follow this import. */
export const browsing = await import(
  new URL('../../packages/conflux/test/devtools.mjs', import.meta.url).href
)

const SOCKETS = 24
const WINDOW = 16
const ITEMS_PER_FILL = 5000
let started = 0

/** Starts a node whose state has `items` items. @param {string} conflux @param {number} items */
export async function startNode(conflux, items, flags = ['--audit', '--history', '1h']) {
  const job = /** @type {const} */ ({ subject: 'script', conflux, server: '' })
  const {
    nodes: [{ pid, http }],
    ask,
    signIn,
  } = await startCluster(job, new URL('containers/items.js', import.meta.url), flags, [`d${started++}`])
  const clients = await Promise.all(Array.from({ length: SOCKETS }, () => signIn()))
  for (let left = Math.ceil(items); left > 0; left -= ITEMS_PER_FILL)
    await ask('/perform', { method: 'fill', args: [Math.min(left, ITEMS_PER_FILL)] })

  /** Performs calls while `hasMore` holds, at most `rate` a second. @param {(calls: number) => boolean} hasMore */
  async function perform(hasMore, rate = Infinity) {
    const begun = performance.now()
    const cpu = cpuOf(pid)
    let calls = 0
    let longest = 0
    // A caller reserves its next turn, so their number bounds the time by which a paced run overshoots its end.
    await Promise.all(
      Array.from({ length: Math.min(SOCKETS * WINDOW, Math.ceil(rate / 10)) }, async (_, caller) => {
        while (hasMore(calls)) {
          const nth = calls++
          const wait = begun + (nth / rate) * 1000 - performance.now()
          if (wait > 0) await sleep(wait)
          const sent = performance.now()
          await clients[caller % SOCKETS].perform('count', [`note ${nth}`])
          longest = Math.max(longest, performance.now() - sent)
        }
      }),
    )
    const ms = performance.now() - begun
    const micros = cpuOf(pid) - cpu
    return { rate: (calls / ms) * 1000, cpu: micros / calls, percent: micros / ms / 10, longest }
  }

  function stop() {
    for (const client of clients) client.close()
    kill(pid)
  }

  return { url: `http://${http}/devtools/`, ask, perform, stop }
}

/** Runs in the page. Records the gaps between frames, and the work that the node reports for the page's requests. */
function observe() {
  let gaps = /** @type {number[]} */ ([])
  let work = 0
  let frame = 0
  let since = 0
  requestAnimationFrame(function next() {
    if (frame > 0) gaps.push(performance.now() - frame)
    frame = performance.now()
    requestAnimationFrame(next)
  })
  new PerformanceObserver((list) => {
    for (const entry of /** @type {PerformanceResourceTiming[]} */ (list.getEntries()))
      work += entry.serverTiming[0]?.duration ?? 0
  }).observe({ type: 'resource' })
  Object.assign(window, {
    takeFigures() {
      const sorted = [...gaps, performance.now() - frame].toSorted((a, b) => a - b)
      const figures = {
        longest: sorted.at(-1),
        p99: sorted[Math.floor(sorted.length * 0.99)],
        work: (100 * work) / (performance.now() - since),
      }
      gaps = []
      work = 0
      since = performance.now()
      return { ...figures, elements: document.querySelectorAll('*').length }
    },
  })
}

/** Opens an empty window. @param {import('puppeteer-core').Browser} browser */
export async function openWindow(browser) {
  /** @type {{ page: import('puppeteer-core').Page, errors: string[] }} */
  const { page, errors } = await browsing.openPage({ after() {} }, browser, 'about:blank')
  await page.evaluateOnNewDocument(observe)
  /** Returns the figures since the last call. @returns {Promise<Record<'longest' | 'p99' | 'work' | 'elements', number>>} */
  const figures = () =>
    errors.length > 0
      ? Promise.reject(new Error(errors.join('\n')))
      : /** @type {any} */ (page.evaluate('takeFigures()'))
  return { page, figures }
}
