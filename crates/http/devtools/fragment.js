// Keeps the state of the page in the URL's fragment, so that a reload or a link shows the same.

import { app, subscribe, update } from './app.js'
import { announce, debounce, parseJson } from './dom.js'

/** @param {string | null} text */
const indexOf = (text) => (text !== null && /^\d{1,15}$/.test(text) ? Number(text) : null)

/** @param {string | null} text @returns {import('./app.js').Edit[]} */
function editsOf(text) {
  try {
    const edits = /** @type {any[]} */ (parseJson(text ?? '[]')).map(({ index, action = null }) => ({ index, action }))
    if (edits.every(({ index }) => Number.isSafeInteger(index) && index > 0)) return edits.toSorted((a, b) => a.index - b.index)
  } catch {
    // Reported below.
  }
  announce('The link’s what-if edits are invalid, and were ignored.')
  return []
}

/** @param {import('./app.js').Tab[]} tabs */
export function syncFragment(tabs) {
  /** The generation of the link's indexes, until it is compared with the node's. @type {string | null} */
  let linked = null

  function checkGeneration() {
    if (linked === null || !app.reach) return
    const isOther = linked !== JSON.stringify(app.reach.generation)
    linked = null
    if (!isOther) return
    update({ index: null, edits: [], selected: null })
    announce('The link belongs to another generation of the history. The page shows the live state.')
  }

  function read() {
    const given = new URLSearchParams(location.hash.slice(1))
    const node = given.get('node')
    linked = given.get('generation')
    update({
      tab: tabs.find((tab) => tab === given.get('tab')) ?? tabs[0],
      node: app.role === null || app.cluster?.nodes.some(({ name, up }) => up && name === node) ? node : app.node,
      index: indexOf(given.get('index')),
      room: given.get('room') || null,
      selected: indexOf(given.get('action')),
      edits: editsOf(given.get('edits')),
      drawer: given.has('perform'),
    })
    checkGeneration()
  }

  function write() {
    const { tab, node, index, room, selected, edits, drawer, reach } = app
    const hasIndexes = index !== null || selected !== null || edits.length > 0
    const values = {
      tab, node, room, index,
      action: selected,
      edits: edits.length > 0 ? JSON.stringify(edits) : null,
      generation: hasIndexes ? linked ?? JSON.stringify(reach?.generation) : null,
      perform: drawer ? 'open' : null,
    }
    const pairs = Object.entries(values).flatMap(([name, value]) => (value === null || value === undefined ? [] : [[name, String(value)]]))
    history.replaceState(null, '', `#${new URLSearchParams(pairs)}`)
  }

  read()
  addEventListener('hashchange', read)
  subscribe(['reach'], checkGeneration)
  // Browsers limit the rate of `replaceState`, which a drag of the slider would exceed.
  subscribe(['tab', 'node', 'index', 'room', 'selected', 'edits', 'drawer'], debounce(write, 150))
}
