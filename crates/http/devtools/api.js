// Requests to the chosen node, and polling that limits the page's cost to that node.

import { app, subscribe, update } from './app.js'
import { failure, render } from './dom.js'
import { parseJson } from './values.js'

const ROOT = new URL('../', import.meta.url)
const TOKEN_KEY = `conflux token ${ROOT.pathname}`

/** The routes that would wait for a leader. The page shows the chosen node's own copy, also in a partition. */
const CURRENT_ROUTES = /^\/(?:rooms|methods|editions|inspect\/(?:log|tree|search|diff|view|agendas))$/

/** The roots of the polls whose last run made the node work. @type {Map<unknown, HTMLElement>} */
const working = new Map()

/** @param {HTMLElement} root */
const isShown = (root) => root.isConnected && !root.closest('[hidden]')

/** A poll waits this many times as long as the node worked for it, so that all polls together cost under 5 %. */
const restFactor = () => Math.max(40, 20 * [...working.values()].filter(isShown).length)

/** An error response. `status` is 0 and `code` is `unreachable` if there was no response. */
export class ApiError extends Error {
  /** @param {number} status @param {{code: string, message: string} & Record<string, any>} details the `error` of the body */
  constructor(status, details) {
    super(details.message)
    this.status = status
    this.code = details.code
    this.details = details
  }
}

/** Keeps the token until the browser's tab closes. @param {string | null} token */
export const setToken = (token) =>
  token === null ? sessionStorage.removeItem(TOKEN_KEY) : sessionStorage.setItem(TOKEN_KEY, token)

/**
 * @typedef {object} Options
 * @property {string | null} [node] A node of `conflux dev` other than the chosen one; `null` for the server of `dev` itself.
 * @property {Record<string, string | number | boolean | null | undefined>} [query] Values that are empty or `false` are omitted.
 * @property {unknown} [body] Makes the request a POST.
 * @property {AbortSignal} [signal]
 * @property {number} [timeout] In milliseconds; 60,000 by default.
 * @property {(ms: number) => void} [onWork] Receives the node's work time.
 * @property {boolean} [isCostly] The whole wait counts as work, for a route that does not report its time.
 */

/**
 * Sends a request, and returns the response whatever its status.
 *
 * @param {string} path such as `/status` @param {Options} [options]
 * @returns {Promise<{status: number, headers: Headers, body: any}>}
 * @throws {ApiError} if there is no response, or it is not JSON
 */
export async function request(
  path,
  { node = app.node, query = {}, body, signal, timeout = 60_000, onWork, isCostly = false } = {},
) {
  const url = new URL(`.${node === null ? '' : `/nodes/${encodeURIComponent(node)}`}${path}`, ROOT)
  for (const [name, value] of Object.entries(query))
    if (value || value === 0) url.searchParams.set(name, String(value))
  if (CURRENT_ROUTES.test(path)) url.searchParams.set('linearizable', 'false')
  const token = sessionStorage.getItem(TOKEN_KEY)
  const timer = AbortSignal.timeout(timeout)
  const begun = performance.now()
  let response, text
  try {
    response = await fetch(url, {
      cache: 'no-store',
      headers: {
        ...(token && { authorization: `Bearer ${token}` }),
        ...(body !== undefined && { 'content-type': 'application/json' }),
      },
      signal: AbortSignal.any(signal ? [signal, timer] : [timer]),
      ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
    })
    text = await response.text()
  } catch {
    signal?.throwIfAborted()
    const what = timer.aborted ? `did not answer within ${timeout / 1000} s` : 'is unreachable'
    throw new ApiError(0, {
      code: 'unreachable',
      message: `${node === null ? url.host : `Node ${node}`} ${what}.`,
    })
  }
  const { status, headers } = response
  const reported = Number(/work;dur=([\d.]+)/.exec(headers.get('server-timing') ?? '')?.[1] ?? 0)
  onWork?.(isCostly ? performance.now() - begun : reported)
  if (status === 401) update({ role: null, tokens: true })
  if (!headers.get('content-type')?.includes('json')) {
    throw new ApiError(status, {
      code: 'not_json',
      message: `${url.pathname} answered ${status} without JSON. Check the proxy in front of the node.`,
    })
  }
  return { status, headers, body: parseJson(text) }
}

/** Returns the body of a response without an `error`. @param {string} path @param {Options} [options] @returns {Promise<any>} @throws {ApiError} */
export async function get(path, options) {
  const { status, body } = await request(path, options)
  if (body?.error || status >= 400)
    throw new ApiError(status, body?.error ?? { code: 'failed', message: `${path} answered ${status}.` })
  return body
}

/** Like {@link get}, with a body. @param {string} path @param {unknown} body @param {Options} [options] */
export const post = (path, body, options) => get(path, { ...options, body })

let controls = 0

/** Applies a fault in `conflux dev`, such as `{op: 'kill', node: 'a'}`. @param {{op: string, node?: string, ms?: number}} command */
export async function control(command) {
  const cluster = await post('/dev/control', command, { node: null })
  controls += 1
  update({ cluster })
}

/** Loads the cluster of `conflux dev`, unless a fault overtakes the response. */
export async function loadCluster(ask = get) {
  const before = controls
  const cluster = await ask('/dev/cluster', { node: null, timeout: 10_000 })
  if (before === controls) update({ cluster })
}

/** @typedef {{get: typeof get, post: typeof post}} Api */

/**
 * Runs `task` repeatedly, one run at a time, while `root` is shown and the browser's tab is visible.
 *
 * The task must use the `get` and `post` that it receives. They measure the node's work, which determines the pause
 * before the next run. They also end the run when the node, the role or the epoch changes.
 *
 * @param {HTMLElement} root
 * @param {(api: Api) => Promise<unknown>} task
 * @param {object} [options]
 * @param {number} [options.every] The shortest pause in milliseconds; 1,000 by default. May be `Infinity`.
 * @param {(keyof import('./app.js').App)[]} [options.on] Keys of `app` whose change starts a run at once.
 * @param {HTMLElement} [options.errors] Shows the error of the last run, unless the page already says that the node is offline.
 *   With it, `root` is also marked as loading while it waits for a requested run, or for the first after a pause.
 * @returns {() => void} a function that starts a run as soon as possible
 */
export function poll(root, task, { every = 1000, on = [], errors } = {}) {
  /** @type {AbortController | null} */
  let running = null
  let due = 0
  let timer = 0
  let slow = 0

  function markStale() {
    if (errors) slow ||= window.setTimeout(() => (root.ariaBusy = 'true'), 300)
  }

  function schedule() {
    clearTimeout(timer)
    if (!running && due !== Infinity) timer = window.setTimeout(run, due - performance.now())
  }

  async function run() {
    if (document.hidden || app.role === null || !isShown(root)) return markStale()
    const { signal } = (running = new AbortController())
    let work = 0
    const own = { signal, onWork: (/** @type {number} */ ms) => void (work += ms) }
    /** @type {unknown} */
    let problem = null
    // The work that a user asked for does not repeat, so it delays the next run only briefly.
    const restMax = due === 0 ? 2000 : Infinity
    due = Infinity
    try {
      await task({
        get: (path, options) => get(path, { ...options, ...own }),
        post: (path, body, options) => post(path, body, { ...options, ...own }),
      })
    } catch (error) {
      if (!signal.aborted) problem = error
      if (problem && !errors && !(problem instanceof ApiError)) reportError(problem)
    }
    const transient = problem instanceof ApiError && (problem.status === 0 || problem.status === 503)
    const shown = transient && app.offline ? null : problem
    if (errors) render(errors, String(shown), () => shown !== null && failure(shown))
    running = null
    if (errors && due !== 0) {
      clearTimeout(slow)
      slow = 0
      root.ariaBusy = null
    }
    if (work > 0) working.set(task, root)
    else working.delete(task)
    due = Math.min(
      due,
      performance.now() +
        Math.max(transient ? Math.min(every, 1000) : every, Math.min(restMax, restFactor() * work)),
    )
    schedule()
  }

  function refresh() {
    due = 0
    markStale()
    schedule()
  }

  subscribe(['node', 'role', 'epoch'], () => {
    running?.abort()
    refresh()
  })
  subscribe(on, refresh)
  subscribe(['tab', 'drawer'], schedule)
  document.addEventListener('visibilitychange', schedule)
  return refresh
}
