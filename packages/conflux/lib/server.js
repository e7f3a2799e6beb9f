'use strict'
// Serves an application's `fetch`, `effects` and `onFailure` to a node, in the node's own process or in a child of it.

const { Attempts, checkEffects, isTable } = require('./effects')
const { checkNames, failure, shown, wrong } = require('./error')
const { FailureHook } = require('./failure-hook')
const { Operator } = require('./server-context')
const { FRAME, Link } = require('./server-link')
const { describeThrown } = require('./thrown')

const EXPORTS = ['fetch', 'routes', 'effects', 'effectTimeouts', 'onFailure']

/** The default limit of a request's body. */
const BODY_BYTES = 1 << 20

/** The key under which an effect of this package states its default time limit. */
const TIMEOUT = Symbol.for('conflux.timeout')

/**
 * @typedef {object} Server checked server functions
 * @property {Record<string, import('./effects').EffectFunction>} effects
 * @property {Record<string, number>} effectTimeouts
 * @property {((request: Request, context: object) => unknown) | undefined} fetch
 * @property {Record<string, number>} routes the limit of a body, by the prefixes of the paths that `fetch` serves
 * @property {(failure: object) => unknown} [onFailure]
 * @property {boolean} [isQuiet] whether the errors of `fetch` are not printed, because the node logs their reports
 * @property {boolean} [isBroken]
 * @property {(kind: string) => import('./effects').EffectFunction} [effectFunction] for a test, which takes the effects of all kinds
 */

const closed = () => failure('closed', 'the node is closed')

/** @param {any} routes @returns {Server['routes']} */
function checkedRoutes(routes) {
  if (!isTable(routes))
    wrong(
      'routes',
      `must be an object such as { '/files/': { bodyBytes: 50_000_000 } }, not ${shown('routes', routes)}`,
    )
  return Object.fromEntries(
    Object.entries({ '/api/': {}, ...routes }).map(([prefix, route]) => {
      if (!/^\/[\x21-\x7e]*$/.test(prefix) || /[*?#]|\/:/.test(prefix))
        wrong('routes', `has ${shown('routes', prefix)}, which is not the start of a path, such as '/files/'`)
      if (!isTable(route))
        wrong(`routes['${prefix}']`, `must be an object, such as {}, not ${shown('route', route)}`)
      checkNames(`routes['${prefix}']`, route, ['bodyBytes'])
      const { bodyBytes = BODY_BYTES } = /** @type {any} */ (route)
      return [
        prefix,
        Number.isSafeInteger(bodyBytes) && bodyBytes >= 0
          ? bodyBytes
          : wrong('bodyBytes', `must be a whole number, not ${shown('bodyBytes', bodyBytes)}`),
      ]
    }),
  )
}

/** Checks the exports of a module with server functions. A default export may hold them, as that of a Hono application does. @param {any} module @returns {Server} */
function checkedServer(module) {
  if (typeof module === 'string' || module instanceof URL)
    wrong(
      'server',
      `must be a module, not the name of a file: write server: await import(${JSON.stringify(module)})`,
    )
  const ownerOf = (/** @type {string} */ name) =>
    module[name] === undefined ? (module.default ?? {}) : module
  const [effects = {}, effectTimeouts = {}, fetch, onFailure] = [
    'effects',
    'effectTimeouts',
    'fetch',
    'onFailure',
  ].map((name) => ownerOf(name)[name])
  // Hono has `routes` of its own.
  const routes = module.routes ?? (isTable(module.default?.routes) ? module.default.routes : undefined)
  for (const name of Object.keys(module)) {
    const meant = EXPORTS.find(
      (known) => known !== name && [name, `${name}s`].some((it) => it.toLowerCase() === known.toLowerCase()),
    )
    if (meant !== undefined && module[meant] === undefined)
      console.error(`conflux: the server's export "${name}" has no effect. Did you mean "${meant}"?`)
  }
  checkEffects('effects', effects, effectTimeouts)
  if (fetch !== undefined && typeof fetch !== 'function')
    wrong('fetch', `must be a function from a Request to a Response, not ${shown('fetch', fetch)}`)
  if (fetch === undefined && routes !== undefined)
    wrong('routes', 'needs a function "fetch" that serves them')
  if (onFailure !== undefined && typeof onFailure !== 'function')
    wrong('onFailure', `must be a function that takes a failure, not ${shown('onFailure', onFailure)}`)
  if (fetch === undefined && onFailure === undefined && Object.keys(effects).length === 0)
    throw failure('invalid', 'the server has no functions: export "fetch", "effects" or "onFailure"')
  const ownTimeouts = Object.entries(effects).flatMap(([kind, run]) =>
    run[TIMEOUT] ? [[kind, run[TIMEOUT]]] : [],
  )
  return {
    effects: Object.fromEntries(
      Object.entries(effects).map(([kind, run]) => [kind, /** @type {Function} */ (run).bind(effects)]),
    ),
    effectTimeouts: { ...Object.fromEntries(ownTimeouts), ...effectTimeouts },
    fetch: fetch?.bind(ownerOf('fetch')),
    onFailure: onFailure?.bind(ownerOf('onFailure')),
    routes: fetch === undefined ? {} : checkedRoutes(routes ?? {}),
  }
}

/**
 * Connects to a node. Returns its operator, the function that passes the server functions once they are loaded, and `announceCrash`.
 *
 * @param {string} invitation @param {() => void} onClose
 * @param {(correctionMs: number) => void} [onWrongClock] gets the difference between the agreed time and the machine's clock
 */
function connectToNode(invitation, onClose, onWrongClock = () => {}) {
  // This loads Node's classes of `fetch`, which takes time. A test's environment may lack them, and it gets no requests.
  const { Exchange } =
    typeof Request === 'function' ? require('./server-exchange') : /** @type {never} */ ({})
  /** @type {Map<number, InstanceType<typeof Exchange>>} */
  const exchanges = new Map()
  /** The numbers of the running attempts, by the ids of their frames. @type {Map<number, number>} */
  const numbers = new Map()
  /** @type {Map<number, { resolve: (answer: any) => void, reject: (error: Error) => void }>} */
  const operations = new Map()
  const attempts = new Attempts()
  let lastOperation = 0
  let isClosed = false
  /** @type {Server} */
  let server

  const operator = new Operator(
    (json) =>
      new Promise((resolve, reject) => {
        if (isClosed) throw closed()
        lastOperation = (lastOperation + 1) % 2 ** 32
        operations.set(lastOperation, { resolve, reject })
        link.send(FRAME.operation, lastOperation, json)
      }),
  )

  /** @param {number} id @param {any[]} description */
  function answer(id, [head, user]) {
    const exchange = new Exchange(link, id, !server.isQuiet, () => exchanges.delete(id))
    exchanges.set(id, exchange)
    exchange.start(head, (request) => server.fetch?.(request, operator.contextOf(user, head[4])))
  }

  /** @param {number} id @param {any[]} description */
  async function attempt(id, [number, kind, args, context]) {
    numbers.set(id, number)
    link.send(
      FRAME.effect,
      id,
      await attempts.run(
        number,
        server.effectFunction?.(kind) ?? server.effects[kind],
        args,
        context,
        operator,
      ),
    )
    numbers.delete(id)
  }

  const link = new Link(
    invitation,
    (kind, id, payload) => {
      if (kind === FRAME.head) answer(id, JSON.parse(payload.toString()))
      else if (kind === FRAME.effect) void attempt(id, JSON.parse(payload.toString()))
      else if (kind === FRAME.ping) link.send(FRAME.ping, id)
      else if (kind === FRAME.clock) onWrongClock(Number(payload.toString()))
      else if (kind === FRAME.operation) {
        operations.get(id)?.resolve(JSON.parse(payload.toString()))
        operations.delete(id)
      } else if (kind !== FRAME.cancel) exchanges.get(id)?.receive(kind, payload)
      else if (numbers.has(id)) attempts.abort(/** @type {number} */ (numbers.get(id)))
      else exchanges.get(id)?.cancel()
    },
    () => {
      isClosed = true
      for (const exchange of exchanges.values()) exchange.cancel()
      for (const { reject } of operations.values()) reject(closed())
      onClose()
    },
  )

  /** @param {Server} loaded */
  function serve(loaded) {
    server = loaded
    const effectTimeouts = Object.fromEntries(
      Object.entries(server.effectTimeouts).map(([kind, ms]) => [kind, Math.ceil(ms)]),
    )
    const { effects, routes, isBroken, effectFunction, onFailure } = server
    link.send(
      FRAME.ready,
      0,
      JSON.stringify({
        effects: Object.keys(effects),
        takesAllEffects: effectFunction !== undefined,
        effectTimeouts,
        routes,
        hasFailureHook: onFailure !== undefined,
        isBroken,
      }),
    )
    if (onFailure !== undefined) void new FailureHook(operator, onFailure).follow()
  }

  /**
   * Sends the error because of which this process is about to exit, for the node's report.
   *
   * @param {unknown} error
   */
  function announceCrash(error) {
    operator.run({ verb: 'crash', args: [describeThrown(error)] }).catch(() => {})
    link.flush()
  }

  return { operator, serve, announceCrash }
}

module.exports = { checkedServer, connectToNode }
