// The state that all panels share.
//
// A panel exports `mount(root)`. main.js calls it once, when the panel is first shown, and later only hides and shows
// `root`. A panel reads `app`, changes it with `update`, and loads its data with `poll` of api.js.

/** @typedef {'read' | 'perform' | 'admin'} Role */
/** @typedef {'actions' | 'state' | 'see-as' | 'rooms' | 'tables' | 'functions' | 'pending' | 'activity' | 'nodes' | 'editions'} Tab */
/** @typedef {{index: number, action: unknown}} Edit An `action` of `null` leaves the action out. */
/** @typedef {{index: number | null, room: string | null, what_if: Edit[]}} Moment */
/** @typedef {{name: string, share: number, runs?: {count: number, skipped: number, mean_ms: number}}} Busy A `share` of 1 is one processor. */
/** @typedef {{file: string, nodes: {name: string, up: boolean, wiped: boolean}[], groups: string[][] | null, delay_ms: number}} DevCluster */

/**
 * @typedef {{generation: number, first: number, last: number, gaps: [number, number][], calls_first: number,
 *   first_time_ms: number | null, on_disk: boolean, audit: boolean, notice: string | null}} Reach
 * @typedef {{id: string, role: string, term: number, leader: string | null, quorum: boolean, index: number, generation: number,
 *   cluster: string | null, voters: string[], learners: string[], notice: string | null, stopped: string | null,
 *   rooms: number | null, busiest: Record<'rooms' | 'methods' | 'views', Busy[]>} & Record<string, any>} Status
 * @typedef {{name: string, votes: boolean, leads: boolean, caught_up: boolean | null, silent_ms: number | null,
 *   behind: number | null, round_trip_ms: number | null}} Member
 * @typedef {{node: string, time_ms: number, status: Status, calls_in_flight: number, members: Member[],
 *   unheard_voters?: string[], log: {last: number, committed: number, applied: number},
 *   counters: {actions: number, commits: number, commit_us: number, syncs: number | null, sync_us: number | null}}} Vitals
 * @typedef {{id: string, index: number, time_ms: number, node: string, room: string | null, source: string | null,
 *   method: string | null, args: unknown[] | null, caller: string | null, claims: unknown,
 *   outcome: 'action' | 'nothing' | 'rejected' | 'failed' | 'upgrade', action: unknown, reason: string | null, rejection: unknown,
 *   failure_id?: string | null, duration_us?: number, console?: string[], from?: string, parts?: {room: string, action: unknown}[]}} Call
 */

/**
 * @typedef {object} App
 * @property {string | null} node The chosen node in `conflux dev`. Elsewhere `null`: requests go to the page's own node.
 * @property {DevCluster | null} cluster The cluster of `conflux dev`; `null` elsewhere.
 * @property {Role | null} role `null` until the node accepts the page. No panel polls until then.
 * @property {string | null} site The name of the deployed site, behind the proxy of `deploy`.
 * @property {boolean} tokens Whether the node has tokens.
 * @property {string | null} offline Why the chosen node does not answer.
 * @property {Vitals | null} vitals Those of the chosen node, refreshed twice a second.
 * @property {Reach | null} reach That of the chosen node, refreshed with the vitals.
 * @property {string | null} history Names the cluster and generation to which the page's indexes belong.
 * @property {number} epoch Increases when the history starts again. Panels then drop what they have loaded.
 * @property {number | null} index The index that the page shows; `null` for the live state.
 * @property {string | null} room The room that the page shows; `null` for all rooms.
 * @property {string} caller The caller whose calls and failures the page lists; empty for all callers.
 * @property {string} search A text for which the Actions tab is asked to search. The tab empties it.
 * @property {string} failure The text by which the Functions tab searches for a failure's id; empty for none.
 * @property {Edit[]} edits The what-if edits, sorted by index.
 * @property {Edit[]} offered The replacements of a link, which run only after an `admin` accepts them.
 * @property {number | null} selected The index of the action whose details are open.
 * @property {string[]} path The path of the value that State has selected.
 * @property {string | null} table The table that the grid shows; `null` for the first.
 * @property {import('./grid-sql.js').Position} position The grid's order, filters and page.
 * @property {boolean} hasTables Whether the container has tables or selects.
 * @property {Tab} tab
 * @property {boolean} drawer Whether the Perform drawer is open.
 */

/** @type {Readonly<App>} */
export const app = {
  node: null,
  cluster: null,
  role: null,
  site: null,
  tokens: false,
  offline: null,
  vitals: null,
  reach: null,
  history: null,
  epoch: 0,
  index: null,
  room: null,
  caller: '',
  search: '',
  failure: '',
  edits: [],
  offered: [],
  selected: null,
  path: [],
  table: null,
  position: {},
  hasTables: false,
  tab: 'actions',
  drawer: false,
}

/** The keys that determine {@link moment}. @type {(keyof App)[]} */
export const MOMENT = ['index', 'room', 'edits']

/** Resets all that refers to an index. @type {Partial<App>} */
export const NO_INDEXES = { index: null, edits: [], offered: [], selected: null }

/** @type {Set<{keys: (keyof App)[], listener: () => void}>} */
const subscribers = new Set()

/** Changes the state, and notifies the subscribers of the keys whose JSON changed. @param {Partial<App>} changes */
export function update(changes) {
  const given = /** @type {(keyof App)[]} */ (Object.keys(changes))
  const changed = new Set(given.filter((key) => JSON.stringify(changes[key]) !== JSON.stringify(app[key])))
  Object.assign(app, changes)
  for (const { keys, listener } of Array.from(subscribers))
    if (keys.some((key) => changed.has(key))) listener()
}

/** Calls `listener` now, and after each change of one of `keys`. @param {(keyof App)[]} keys @param {() => void} listener */
export function subscribe(keys, listener) {
  subscribers.add({ keys, listener })
  listener()
}

/** Returns the moment that the page shows, as the `at` of a query. Edits after it do not apply. @param {Partial<Moment>} [changes] @returns {Moment} */
export function moment(changes) {
  const at = { index: app.index, room: app.room, what_if: app.edits, ...changes }
  return { ...at, what_if: at.what_if.filter((edit) => at.index === null || edit.index <= at.index) }
}

/** Whether the page shows the committed state, without edits. */
export const isLive = () => app.index === null && app.edits.length === 0

/** Returns the nodes that the page can ask: those of `conflux dev` that are up, or else its own. */
export const reachableNodes = () =>
  app.cluster?.nodes.filter(({ up }) => up).map(({ name }) => name) ?? [null]

/** Whether the container has rooms. */
export const hasRooms = () => typeof app.vitals?.status.rooms === 'number'

/** Returns the gap of the history that contains `index`. @param {number} index */
export const gapAt = (index) => app.reach?.gaps.find(([from, to]) => from <= index && index <= to)

/** Returns `index`, or the nearest index in `direction` if it lies in a gap. @param {number} index @param {number} direction */
export function outsideGaps(index, direction) {
  const gap = gapAt(index)
  return !gap ? index : direction < 0 ? gap[0] - 1 : gap[1] + 1
}

/** Whether the token's role includes `role`. @param {Role} role */
export function may(role) {
  const roles = ['read', 'perform', 'admin']
  return roles.indexOf(app.role ?? '') >= roles.indexOf(role)
}

/** Shows the state at `index`, or the live state. @param {number | null} index */
export const travel = (index) => update({ index })

/** Opens the details of the action or upgrade at `index`. @param {number} index */
export const showAction = (index) => update({ tab: 'actions', selected: index })

/** Opens the report of a failure. @param {string} id */
export const showFailure = (id) => update({ tab: 'functions', failure: id })

/** Replaces an action in the what-if. `null` leaves it out, and `undefined` restores it. @param {number} index @param {unknown} action */
export function editAction(index, action) {
  const others = app.edits.filter((edit) => edit.index !== index)
  update({
    edits:
      action === undefined ? others : [...others, { index, action }].toSorted((a, b) => a.index - b.index),
  })
}

/** @typedef {{name: string, version: number, methods: string[], views: string[]}} RoomKind */

/** Returns the kind of the page's room, if it has one. @param {{kinds?: RoomKind[]} | null} agendas an answer of `/inspect/agendas` */
export const kindOfRoom = (agendas) => agendas?.kinds?.find(({ name }) => name === app.room?.split('/', 1)[0])
