'use client'
/**
 * A user's views and calls in React.
 *
 *     <UsersProvider client={connect(url, { token })}> ... </UsersProvider>
 *     const { value, status } = useView('mine', [])
 *     const book = usePerform('book', { predict: (seat) => ({ mine: (seats) => [...seats, seat] }) })
 */
import {
  createContext,
  createElement,
  useCallback,
  useContext,
  useEffect,
  useInsertionEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from 'react'
import { Failures, NO_FAILURES } from './forms/failures.js'
import { useActionWith, useDraftIn } from './forms/hooks.js'
import { ConfluxError } from './users.js'
import { FirstValue, digestOf, mayBelongTo } from './users/first-value.js'
import { NO_SIGNALS } from './users/view.js'
import { copied } from './values.js'

/** @typedef {ReturnType<typeof import('./users.js').connect>} Client */
/** @typedef {import('./users.js').Snapshot} Snapshot */

const Context = createContext(/** @type {Client | null} */ (null))

/** @type {Snapshot} */
const LOADING = Object.freeze({ value: undefined, status: 'loading', error: null })

const SWITCHED_OFF = { subscribe: () => () => {}, get: () => LOADING, getRendered: () => LOADING }

/**
 * Gives a client to all components inside.
 *
 * @param {{ client: Client, children?: import('react').ReactNode }} props
 */
export const UsersProvider = ({ client, children }) =>
  createElement(Context.Provider, { value: client }, children)

/** Returns the client of the nearest `UsersProvider`. */
export function useClient() {
  const client = useContext(Context)
  if (!client) throw new Error('conflux: there is no <UsersProvider client={...}> around this component')
  return client
}

/**
 * Keeps a view open while the component is mounted. A view that cannot be opened is `refused`.
 *
 * @param {string} name
 * @param {any[]} [args]
 * @param {{ room?: string, presence?: boolean, fresh?: boolean, initial?: unknown, enabled?: boolean }} [given] `initial` is the value
 *   until the view is live. With `enabled: false`, no view is opened, and the status stays `loading`
 * @returns {Snapshot}
 */
export function useView(name, args = [], given = {}) {
  const client = useClient()
  const { initial, enabled = true, ...options } = given ?? {}
  const [json, problem] = textOf(name, args, options)
  const key = name + json
  const digest = useMemo(() => digestOf(initial), [initial])
  /** The digest of the last render's `initial`, and the view to which it belongs. */
  const last = useRef({ client, key, digest })
  const source = useMemo(() => {
    if (!enabled) return { ...SWITCHED_OFF, digest }
    // A value that stays while the arguments or the client change belongs to the earlier ones.
    const isSameView = last.current.client === client && last.current.key === key
    const isOwn = (isSameView || last.current.digest !== digest) && mayBelongTo(initial, key)
    const first = isOwn ? new FirstValue(client, name, key, initial, digest) : null
    return { ...sourceOf(client, name, json, problem, first), digest }
  }, [client, name, json, problem, enabled])
  useEffect(() => {
    if (last.current.digest === digest) return
    last.current = { client, key, digest }
    // The view was open before this value came, so it will be old when the component is mounted again.
    if (initial !== undefined && digest !== source.digest)
      new FirstValue(client, name, key, initial, digest).end()
  })
  // Hydration must see what the server rendered, even if the value has arrived since.
  return useSyncExternalStore(source.subscribe, source.get, source.getRendered)
}

/** A list has at most this many rows. Beyond that, it loses rows at its start. */
const ROWS_MAX = 1000

/** It also loses rows beyond about this size, which is half of the limit for one select. Its rows can then still grow. */
const LIST_BYTES_MAX = 1 << 19

/** @typedef {{ after: any, kept: number, added: number }} Slice the rows after `after`, of which the first `kept` were already shown */

/** @param {Slice} slice */
const countOf = ({ kept, added }) => kept + added

/** Returns the slice with the last `kept` rows of a list, and `added` further ones. @param {Slice} slice @param {any[]} rows @param {number} kept @param {number} added @returns {Slice} */
function following(slice, rows, kept, added) {
  const dropped = rows.length - kept
  return { after: dropped > 0 ? rows[dropped - 1] : slice.after, kept, added }
}

/** Returns the first half of a slice, unless it has only one row. @param {Slice} slice @returns {Slice | null} */
const halved = (slice) => (countOf(slice) > 1 ? { ...slice, kept: 0, added: countOf(slice) >> 1 } : null)

/** Returns how many rows of a list can stay when it grows. @param {any[]} rows @param {number} added */
function keptOf(rows, added) {
  const rowBytes = new TextEncoder().encode(JSON.stringify(rows)).length / rows.length
  const capacity = Math.min(ROWS_MAX, Math.floor(LIST_BYTES_MAX / rowBytes))
  return Math.max(0, Math.min(rows.length, capacity - added))
}

/**
 * Keeps the first rows of a select open, and lets the list grow. One select has all of them, so no row can cross a boundary between pages.
 *
 * @param {string} name
 * @param {any[]} [args] the select gets `{ limit, after }` after these
 * @param {{ room?: string, presence?: boolean, size?: number, enabled?: boolean }} [options]
 */
export function usePages(name, args = [], { size = 50, ...options } = {}) {
  if (!(Number.isInteger(size) && size >= 1 && size <= ROWS_MAX)) {
    throw new ConfluxError(
      `the option size of usePages must be a whole number from 1 to ${ROWS_MAX}, not ${size}`,
      'invalid',
    )
  }
  const list = JSON.stringify([name, textOf(name, args, options), size, useCaller()])
  /** @type {Slice} */
  const first = { after: null, kept: 0, added: size }
  // `asked` is the slice that the user has asked for. `wanted` is smaller while that one exceeds a limit.
  const start = { list, shown: first, asked: first, wanted: first, hasGivenUp: false }
  const [stored, setPages] = useState(start)
  const pages = stored.list === list ? stored : start
  const { shown, wanted } = pages

  // One further row says whether there are more.
  const argumentsOf = (/** @type {Slice} */ slice) => [
    ...args,
    { limit: countOf(slice) + 1, after: slice.after },
  ]
  // Both stay open until the longer list has arrived, so the shorter one keeps its predictions.
  const earlier = useView(name, argumentsOf(shown), options)
  const later = useView(name, argumentsOf(wanted), options)
  // A stored value of the longer list replaces only one that is not live either.
  const hasArrived = later.status === 'ready' || (later.value !== undefined && earlier.status !== 'ready')
  const isWaiting = wanted !== shown && !hasArrived && earlier.value !== undefined
  const [snapshot, slice] = isWaiting ? [earlier, shown] : [later, wanted]

  const rows = snapshot.value
  const count = countOf(slice)
  const hasMore = rows?.length > count
  const value = useMemo(() => (hasMore ? Object.freeze(rows.slice(0, count)) : rows), [rows, hasMore, count])

  const error = later.status === 'refused' ? later.error : null
  if (/** @type {{ reason?: string } | null} */ (error)?.reason === 'limit' && !pages.hasGivenUp) {
    // The rows may be much larger than expected. The list then starts after its last row, with ever fewer rows.
    const smaller = hasMore && wanted.kept > 0 ? following(shown, value, 0, size) : halved(wanted)
    setPages({ ...pages, wanted: smaller ?? pages.asked, hasGivenUp: smaller === null })
  } else if (pages !== stored || slice !== shown) {
    setPages({ ...pages, shown: slice })
  }

  const moreError = isWaiting ? error : null
  const isLoadingMore = isWaiting && moreError === null
  const ask = (/** @type {Slice} */ asked) => setPages({ ...start, shown: slice, asked, wanted: asked })
  const more = () => {
    if (hasMore && !isLoadingMore) ask(following(slice, value, keptOf(value, size), size))
  }
  const hasEarlier = slice.after !== null
  return { ...snapshot, value, hasMore, more, isLoadingMore, moreError, hasEarlier, reset: () => ask(first) }
}

/**
 * Runs a view once, and again whenever the arguments or the user change, or `refresh` is called.
 *
 * @param {string} name
 * @param {any[]} [args]
 * @param {{ room?: string, timeout?: number, enabled?: boolean }} [options] with `enabled: false`, nothing runs and the status stays `loading`
 * @returns {Snapshot & { refresh: () => void }}
 */
export function useQuery(name, args = [], { enabled = true, ...options } = {}) {
  const [json, problem] = textOf(name, args, options)
  const query = (/** @type {Client} */ client) => client.query(name, ...JSON.parse(json))
  const answer = useAnswer(JSON.stringify([name, json]), enabled && !problem ? query : null)
  return useMemo(
    () => (enabled && problem ? { ...answer, ...refused(new ConfluxError(problem, 'invalid')) } : answer),
    [answer, enabled, problem],
  )
}

/**
 * Asks a route for the signed link to a file, and again whenever the path or the user changes, or `refresh` is called.
 *
 * @param {string} path
 * @returns {Snapshot & { refresh: () => void }}
 */
export function useLink(path) {
  const connects = useConnects()
  const connectsAtRequest = useRef(connects)
  const link = useAnswer(path, (client) => {
    connectsAtRequest.current = connects
    return linkAt(client, path)
  })
  const { error, refresh } = link
  useEffect(() => {
    if (error !== null && connectsAtRequest.current !== connects) refresh()
  }, [error, connects, refresh])
  return link
}

/** Returns how often the client has become ready since the component was mounted. */
function useConnects() {
  const client = useClient()
  const [connects, setConnects] = useState(0)
  useEffect(() => {
    let wasReady = client.status() === 'ready'
    return client.subscribe(() => {
      const isReady = client.status() === 'ready'
      if (isReady && !wasReady) setConnects((count) => count + 1)
      wasReady = isReady
    })
  }, [client])
  return connects
}

/** Resolves with the whole URL of the link that a route returns. @param {Client} client @param {string} path */
async function linkAt(client, path) {
  let response
  let text
  try {
    response = await client.fetch(path, { cache: 'no-store' })
    text = await response.text()
  } catch (error) {
    if (error instanceof ConfluxError) throw error
    throw new ConfluxError(
      `${path} cannot be reached: ${/** @type {Error} */ (error).message}`,
      'unreachable',
    )
  }

  const { ok, status } = response
  if (!ok) {
    const isRefusal = status >= 400 && status < 500 && status !== 429
    throw new ConfluxError(text || `${path} has answered with ${status}`, isRefusal ? 'rejected' : 'failed')
  }
  if (!/^\/[^\s/\\]\S*$/.test(text))
    throw new ConfluxError(`${path} has not returned a link: return new Response(links.sign(id))`, 'failed')
  // The page may come from another origin than the node.
  return new URL(text, response.url).href
}

/**
 * Calls `ask` once the user is signed in, and again whenever the key or the user changes, or `refresh` is called.
 *
 * @param {string} key identifies the request @param {((client: Client) => Promise<any>) | null} ask with `null`, the status stays `loading`
 * @returns {Snapshot & { refresh: () => void }}
 */
function useAnswer(key, ask) {
  const client = useClient()
  const caller = useCaller()
  const isEnabled = ask !== null
  const [runs, setRuns] = useState(0)
  const refresh = useCallback(() => setRuns((count) => count + 1), [])
  // A result is shown only while this object is the current one, so never for another key or another user.
  const request = useMemo(() => ({ client, caller, key, isEnabled }), [client, caller, key, isEnabled])
  const [result, setResult] = useState({ request, snapshot: LOADING })
  useEffect(() => {
    if (ask === null) return undefined
    let isCurrent = true
    const show = (/** @type {Snapshot} */ snapshot) => isCurrent && setResult({ request, snapshot })
    // The sign-in changes the request, so a request before it would run twice.
    const answer =
      caller === null
        ? client.ready().then(() => LOADING)
        : ask(client).then((value) => /** @type {Snapshot} */ ({ value, status: 'ready', error: null }))
    answer.then(show, (error) => show(refused(error)))
    return () => {
      isCurrent = false
    }
  }, [request, runs])
  const current = result.request === request ? result.snapshot : LOADING
  return useMemo(() => ({ ...current, refresh }), [current, refresh])
}

/** Returns the JSON of arguments and options, or else why they are not JSON. @param {string} name @param {any[]} args @param {object} options */
function textOf(name, args, options) {
  try {
    return [JSON.stringify([copied(args, 'args'), copied(options, 'options')]), '']
  } catch (error) {
    return ['', `${name} cannot be called with ${/** @type {Error} */ (error).message}`]
  }
}

/**
 * Returns a function that performs a method with its arguments.
 *
 * @param {string} name
 * @param {{
 *   room?: string, timeout?: number, warnOnLeave?: boolean, latest?: (...args: any[]) => string | number,
 *   predict?: (...args: any[]) => import('./users.js').Predict, predictIn?: (...args: any[]) => Record<string, import('./users.js').Predict>,
 * }} [options]
 * @returns {(...args: any[]) => Promise<void>}
 */
export function usePerform(name, options = {}) {
  const client = useClient()
  const latest = useRef(options)
  const { room } = options
  // This runs before all other effects, which may perform.
  useInsertionEffect(() => {
    latest.current = options
  })
  return useCallback(
    async (...args) => {
      const { predict, predictIn, latest: keyOf, ...rest } = latest.current
      if (keyOf !== undefined && typeof keyOf !== 'function') {
        throw new ConfluxError(
          "the option latest of usePerform must be a function of the call's arguments, as in (id) => id",
          'invalid',
        )
      }
      if (predict !== undefined && typeof predict !== 'function') {
        const example = '(seat) => ({ mine: (seats) => [...seats, seat] })'
        throw new ConfluxError(
          `the option predict of usePerform must be a function of the call's arguments, as in ${example}`,
          'invalid',
        )
      }
      if (predictIn !== undefined && typeof predictIn !== 'function') {
        const example = '(item, to) => ({ [to]: { items: (items) => [...items, item] } })'
        throw new ConfluxError(
          `the option predictIn of usePerform must be a function of the call's arguments, as in ${example}`,
          'invalid',
        )
      }
      return client.perform(name, args, {
        ...rest,
        room,
        predict: predict?.(...args),
        predictIn: predictIn?.(...args),
        latest: keyOf?.(...args),
      })
    },
    [client, name, room],
  )
}

/** Returns the members of a client that are not public. @param {any} client */
const sessionOf = (client) => client[Symbol.for('conflux.session')]

/**
 * Runs a function for a user's click, once, and keeps its state for display. A form for signing in may have no client around it.
 *
 * @param {(...args: any[]) => unknown} act @param {import('./forms/hooks.js').ActionOptions & { label?: string }} [options]
 */
export function useAction(act, { label, ...options } = {}) {
  const client = useContext(Context)
  const isListed = client !== null && label !== undefined
  const report = client ? sessionOf(client).report : console.error
  return useActionWith(
    isListed ? (...args) => failuresOf(client).track(label, () => act(...args)) : act,
    options,
    isListed ? () => {} : report,
    client ?? undefined,
  )
}

/** @type {WeakMap<Client, Failures>} */
const failuresByClient = new WeakMap()

/** Returns the client's list of failures, for code outside a component. @param {Client} client */
export function failuresOf(client) {
  const failures = failuresByClient.get(client) ?? new Failures(client, sessionOf(client).report)
  failuresByClient.set(client, failures)
  return failures
}

/** Returns the failures of labelled actions, and a function that removes one. */
export function useFailures() {
  const { subscribe, get, dismiss } = failuresOf(useClient())
  return { failures: useSyncExternalStore(subscribe, get, () => NO_FAILURES), dismiss }
}

/** Keeps a text that the user has typed on the device. @param {string} key @param {string} [saved] the text while there is no draft */
export function useDraft(key, saved = '') {
  const client = useClient()
  const current = () => sessionOf(client).draftsOf(client.caller)
  return useDraftIn(useSyncExternalStore(client.subscribe, current, current), key, saved)
}

/**
 * Returns the values that all senders have for a signal. There are none while the page is offline or not in the audience.
 *
 * @param {string} name
 * @param {{ room?: string }} [options]
 */
export function useSignals(name, options = {}) {
  const client = useClient()
  const json = JSON.stringify(options)
  const { subscribe, get } = useMemo(() => {
    /** @type {ReturnType<Client['signals']> | undefined} */
    let signals
    const open = (/** @type {() => void} */ listener) => {
      if (client.status() === 'closed') return () => {}
      const opened = (signals = client.signals(name, JSON.parse(json)))
      opened.subscribe(() => {
        // A rejection only means that the user is not in the audience.
        if (['failed', 'invalid'].includes(opened.error()?.code ?? '')) console.error(opened.error())
        listener()
      })
      return opened.close
    }
    return { subscribe: open, get: () => signals?.get() ?? NO_SIGNALS }
  }, [client, name, json])
  return useSyncExternalStore(subscribe, get, () => NO_SIGNALS)
}

/**
 * Returns a function that sends a signal with its arguments.
 *
 * @param {string} name
 * @param {{ room?: string, ttl?: number }} [options]
 * @returns {(...args: any[]) => void}
 */
export function useSignal(name, options = {}) {
  const client = useClient()
  const json = JSON.stringify(options)
  return useCallback((...args) => client.signal(name, args, JSON.parse(json)), [client, name, json])
}

/** Returns the user's id, or `null` until a node has signed the user in. */
export function useCaller() {
  const client = useClient()
  return useSyncExternalStore(
    client.subscribe,
    () => client.caller,
    () => null,
  )
}

/** @type {readonly any[]} */
const NO_CALLS = Object.freeze([])
const noCalls = () => NO_CALLS

/** Returns the calls that wait in the outbox, those that have failed, and a function that removes a failed one. */
export function useOutbox() {
  const { outbox } = useClient()
  const waiting = useSyncExternalStore(outbox.subscribe, () => outbox.waiting, noCalls)
  const failed = useSyncExternalStore(outbox.subscribe, () => outbox.failed, noCalls)
  return { waiting, failed, dismiss: outbox.dismiss }
}

const reload = () => globalThis.location.reload()

/** Returns whether the application was deployed again since the page connected, and a function that reloads the page. */
export function useOutdated() {
  const client = useClient()
  return { isOutdated: useSyncExternalStore(client.subscribe, client.isOutdated, () => false), reload }
}

/**
 * Only `subscribe` opens the view, because React may discard a render, and a server never unmounts.
 *
 * @param {Client} client @param {string} name @param {string} json arguments and options @param {string} problem why they are not JSON, or empty
 * @param {FirstValue | null} first
 */
function sourceOf(client, name, json, problem, first) {
  const [args, given] = problem ? [] : JSON.parse(json)
  // A node that lags would replace the server's value by an older one.
  const options = first ? { ...given, fresh: true } : given
  let refusal = problem ? refused(new ConfluxError(problem, 'invalid')) : null
  /** A fresh view is not shared, so `peek` does not find it. */
  let ofFreshView = LOADING
  const subscribe = (/** @type {() => void} */ listener) => {
    if (problem) return () => {}
    try {
      const view = client.view(name, args, options)
      refusal = null
      const update = () => {
        if (options.fresh)
          ofFreshView = Object.freeze({ value: view.get(), status: view.status(), error: view.error() })
        listener()
      }
      view.subscribe(update)
      const unsubscribe = first && client.subscribe(listener)
      const unmount = first?.mount()
      if (options.fresh) update()
      return () => {
        unmount?.()
        unsubscribe?.()
        view.close()
        // React may show the component again, after the user has changed.
        ofFreshView = LOADING
      }
    } catch (error) {
      refusal = refused(/** @type {ConfluxError} */ (error))
      listener()
      return () => {}
    }
  }
  const own = () => refusal ?? (options.fresh ? ofFreshView : (client.peek(name, args, options) ?? LOADING))
  return {
    subscribe,
    get: () => first?.over(own()) ?? own(),
    getRendered: () => first?.rendered() ?? LOADING,
  }
}

/** @param {ConfluxError} error @returns {Snapshot} */
const refused = (error) => Object.freeze({ value: undefined, status: 'refused', error })
