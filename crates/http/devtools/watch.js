// Watched paths, and the actions that changed them.

import { ApiError } from './api.js'
import { app, gapAt, outsideGaps, showAction, subscribe, travel } from './app.js'
import { badge, code, failure, h, iconButton, link, muted, render } from './dom.js'
import { pathText } from './tree.js'
import { beforeAfter, clip, plural, shortIds } from './values.js'

/**
 * @typedef {object} Watch
 * @property {string[]} path
 * @property {string | null} room
 * @property {number} from The index after which the search started.
 * @property {number} until The last examined index.
 * @property {{index: number, before: string | null, after: string | null, gap?: string}[]} changes The newest ones, newest first.
 * @property {number} total
 * @property {boolean} skipped Whether part of the range was not retained.
 * @property {boolean} sampled Whether part of the range was passed over, to keep up with the cluster.
 * @property {number} wholeUntil Every action up to this index is examined, however long that takes.
 * @property {boolean} isNew Whether the user is waiting for the first result.
 * @property {string | null} error
 */

const CHANGES_MAX = 50

/** A new watch first examines this many actions. */
const LOOKBACK = 2000

/** A watch that falls further behind than that examines only this many of the newest actions. */
const SAMPLE = 200

/** @param {string[]} path @param {string | null} room @returns {Watch} */
function watchOf(path, room, lookback = LOOKBACK) {
  const { first = 0, last = 0 } = app.reach ?? {}
  const from = outsideGaps(Math.max(first, last - lookback), -1)
  const wholeUntil = lookback === Infinity ? last : from
  return {
    path,
    room,
    from,
    until: from,
    changes: [],
    total: 0,
    skipped: false,
    sampled: false,
    wholeUntil,
    isNew: true,
    error: null,
  }
}

/** Compares the two sides of a gap. @param {import('./api.js').Api} api @param {Watch} watch @param {[number, number]} gap */
async function compareAcross(api, { room, path }, [start, end]) {
  /** @param {number} index @returns {Promise<import('./tree.js').Outline | null>} */
  const valueAt = async (index) =>
    (await api.post('/inspect/tree', { at: { index, room }, path, limit: 0 })).value
  const until = end + 1
  const old = await valueAt(start - 1)
  const now = await valueAt(until)
  const differs = old?.text !== now?.text || old?.bytes !== now?.bytes
  const [before, after] = [old, now].map((value) => value && clip(value.text, 400))
  const gap = `${differs ? 'Changed' : 'Too large to compare'} in the gap from ${start} to ${until}`
  return { until, changes: differs || old?.whole === false ? [{ index: until, before, after, gap }] : [] }
}

/** Examines the next range of retained actions, or the next gap. Returns false if there is none. @param {import('./api.js').Api} api @param {Watch} watch */
async function advance(api, watch) {
  if (!app.reach) return false
  const { first, last, gaps } = app.reach
  if (!watch.isNew && watch.until >= watch.wholeUntil && last - watch.until > LOOKBACK)
    Object.assign(watch, { until: last - SAMPLE, sampled: true })
  const from = Math.max(watch.until, first)
  const gap = gapAt(from) ?? gapAt(from + 1)
  watch.skipped ||= from > watch.until || gap !== undefined
  watch.until = from
  if (from >= last) return false
  const to = (gaps.find(([start]) => start > from)?.[0] ?? last + 1) - 1
  const { changes, until } = await (gap
    ? compareAcross(api, watch, gap)
    : api.post('/inspect/watch', { room: watch.room, path: watch.path, from, to }))
  watch.changes = [...changes.toReversed(), ...watch.changes].slice(0, CHANGES_MAX)
  watch.total += changes.length
  watch.until = until
  return true
}

/** @param {HTMLElement} root @param {() => void} reload Must cause a call of `load`. */
export function mountWatches(root, reload) {
  /** @type {Watch[]} */
  let watches = []

  /** @param {Watch[]} next */
  function set(next) {
    watches = next
    show()
    reload()
  }

  /** @param {Watch} watch */
  function view(watch) {
    const { path, room, from, until, changes, total } = watch
    const name = shortIds(pathText(path)) + (room === null ? '' : ` in ${room}`)
    return h(
      'div',
      { class: 'watch' },
      h(
        'div',
        { class: 'row' },
        h('h3', { class: 'grow' }, code(name)),
        iconButton(
          'close',
          `Stop watching ${name}`,
          () => {
            set(watches.filter((one) => one !== watch))
            const next = root.parentElement?.querySelector('button')
            next?.focus()
          },
          { 'data-key': name },
        ),
      ),
      h(
        'p',
        { class: 'muted' },
        watch.isNew
          ? 'Searching…'
          : `${plural(total, 'change')} between index ${from} and ${until}${total > changes.length ? `; these are the last ${changes.length}` : ''}. `,
        watch.skipped &&
          'This node lacks some actions in that range, so there may be more. Another node may have them. ',
        watch.sampled && 'The cluster is too busy to examine every action, so this is a sample. ',
        app.edits.length > 0 && 'A watch ignores the what-if. ',
        (watch.sampled || from > (app.reach?.first ?? 0)) &&
          link(
            'Search the whole history',
            () => {
              set(watches.map((one) => (one === watch ? watchOf(path, room, Infinity) : one)))
            },
            `${name} all`,
          ),
      ),
      watch.error !== null && failure(watch.error),
      changes.length > 0 &&
        h(
          'ul',
          { class: 'diff' },
          changes.map((change) =>
            h(
              'li',
              null,
              change.gap ??
                link(`Action ${change.index}`, () => showAction(change.index), `${name} ${change.index}`),
              app.index !== null && change.index > app.index && badge('later'),
              beforeAfter(change),
              iconButton('clock', `Travel to index ${change.index}`, () => travel(change.index), {
                'data-key': `${name} to ${change.index}`,
              }),
            ),
          ),
        ),
    )
  }

  const show = () =>
    render(root, [watches, app.index, app.edits.length], () => [
      h('h2', { class: 'ruled' }, 'Watches'),
      watches.length === 0 && muted('Select a value and choose Watch to see which actions changed it.'),
      watches.map(view),
    ])
  subscribe(['index', 'edits'], show)
  subscribe(['epoch'], () => {
    watches = watches.map(({ path, room }) => watchOf(path, room))
    show()
  })

  return {
    /** @param {string[]} path */
    add: (path) =>
      set([
        watchOf(path, app.room),
        ...watches.filter((one) => one.room !== app.room || pathText(one.path) !== pathText(path)),
      ]),

    /** @param {import('./api.js').Api} api */
    async load(api) {
      for (const watch of watches) {
        try {
          for (let rounds = watch.isNew ? 8 : 1; rounds > 0 && (await advance(api, watch));) rounds -= 1
          watch.error = null
        } catch (error) {
          if (!(error instanceof ApiError)) throw error
          watch.error = error.message
        }
        watch.isNew = false
      }
      show()
    },
  }
}
