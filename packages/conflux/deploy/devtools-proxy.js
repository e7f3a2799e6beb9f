// A proxy on this computer's loopback address for the operators' port of a node.
//
// Its clients get a token that only the proxy accepts. The proxy exchanges that for the node's token, and sets the role.
// It forwards no WebSockets, because the devtools use none.

import { randomBytes, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import { pipeline } from 'node:stream'
import { Refusal } from './report.js'

/** @typedef {'read' | 'admin'} Role */

/**
 * @typedef {object} Target
 * @property {string} name the node's name
 * @property {http.Agent} agent connects to its operators' port
 * @property {string} token
 */

/**
 * @typedef {object} Options
 * @property {string} site the name that the page shows
 * @property {Role} role
 * @property {() => Promise<Target>} findTarget is called at the start, and again after the target has failed
 */

/** The page needs these paths before it can send its token. They hold no data. */
const PUBLIC_PATH = /^\/(?:devtools(?:\/[\w.-]*)?|inspect\/access)?(?:\?|$)/

/** Browsers send the cookies of other local applications to every port. */
const DROPPED_HEADERS = new Set(['authorization', 'connection', 'cookie', 'keep-alive', 'upgrade'])

/** @param {http.IncomingMessage} message */
const passedHeaders = ({ headers }) =>
  Object.fromEntries(Object.entries(headers).filter(([name]) => !DROPPED_HEADERS.has(name)))

/**
 * Answers with an error in the form of a node's errors.
 *
 * @param {http.ServerResponse} response
 * @param {number} status
 * @param {string} code
 * @param {string} message
 */
function fail(response, status, code, message) {
  if (response.headersSent) return void response.destroy()
  response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' })
  response.end(JSON.stringify({ error: { code, message } }))
}

/**
 * Returns whether a request names the proxy as its host, and comes from no page of another origin.
 *
 * @param {http.IncomingMessage} request
 */
function isOwn({ headers, socket }) {
  const { host, origin } = headers
  return (
    ['127.0.0.1', 'localhost'].some((name) => host === `${name}:${socket.localPort}`) &&
    (origin === undefined || origin === `http://${host}`) &&
    ['none', 'same-origin'].includes(String(headers['sec-fetch-site'] ?? 'none'))
  )
}

class DevtoolsProxy {
  token = randomBytes(32).toString('hex')
  #options
  /** @type {Promise<Target> | undefined} */
  #search
  /** @type {Target | undefined} */
  #target

  /** @param {Options} options */
  constructor(options) {
    this.#options = options
  }

  /** Returns the node in use. Requests that arrive during a search share it. */
  async target() {
    if (this.#target !== undefined) return this.#target
    this.#search ??= this.#options.findTarget().finally(() => {
      this.#search = undefined
    })
    this.#target = await this.#search
    return this.#target
  }

  /** @param {Target} target */
  #forget(target) {
    if (this.#target === target) this.#target = undefined
  }

  /** @param {http.IncomingMessage} request */
  #hasToken({ headers }) {
    const given = Buffer.from(/^bearer +(\S+)$/i.exec(headers.authorization ?? '')?.[1] ?? '')
    return given.length === this.token.length && timingSafeEqual(given, Buffer.from(this.token))
  }

  /**
   * Begins the copy of a request. `Host` and `Origin` stay, so that the node checks them, too.
   *
   * @param {Target} target
   * @param {http.IncomingMessage} request
   * @param {Record<string, string>} added headers
   */
  #copy({ agent }, request, added) {
    const { role, site } = this.#options
    const headers = { ...passedHeaders(request), ...added, 'conflux-role': role, 'conflux-site': site }
    return http.request({ agent, method: request.method, path: request.url, headers })
  }

  /**
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  async forward(request, response) {
    if (!isOwn(request))
      return fail(
        response,
        403,
        'origin_refused',
        'open the link that `npm run deploy -- devtools` has printed',
      )
    const hasToken = this.#hasToken(request)
    const isPublic = request.method === 'GET' && PUBLIC_PATH.test(request.url ?? '')
    if (!hasToken && !isPublic)
      return fail(response, 401, 'unauthorized', 'use the token in the link of `npm run deploy -- devtools`')

    const target = await this.target()
    if (response.destroyed) return
    const copy = this.#copy(target, request, hasToken ? { authorization: `Bearer ${target.token}` } : {})
    copy.on('response', (answer) => {
      if (hasToken && answer.statusCode === 401) {
        this.#forget(target)
        answer.resume()
        return fail(response, 503, 'not_ready', `the node ${target.name} has restarted; try again`)
      }
      response.writeHead(answer.statusCode ?? 502, passedHeaders(answer))
      // An event stream may have no event for a long time.
      response.flushHeaders()
      pipeline(answer, response, () => {})
    })
    copy.on('error', () => {
      if (response.destroyed || response.writableEnded) return
      this.#forget(target)
      const message = `the connection to the node ${target.name} has failed; a change may or may not have taken effect`
      fail(response, 502, 'unreachable', message)
    })
    response.on('close', () => {
      if (!response.writableFinished) copy.destroy()
    })
    request.pipe(copy)
  }
}

/**
 * Finds a node, and then listens at a free port. Returns the server, and the link that gives access.
 *
 * @param {Options} options
 */
export async function startProxy(options) {
  const proxy = new DevtoolsProxy(options)
  await proxy.target()
  const server = http.createServer((request, response) => {
    proxy.forward(request, response).catch((error) => {
      fail(response, 503, 'not_ready', error instanceof Refusal ? error.message : String(error))
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address())
  return { server, link: `http://127.0.0.1:${port}/devtools/#token=${proxy.token}` }
}
