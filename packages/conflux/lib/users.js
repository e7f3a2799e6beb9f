'use strict'
// Checks callers and the options of the users' port, and describes them for `users.rs`.

const { inspect } = require('node:util')
const { Unfit, copied } = require('../cjs/values')
const { isRecord } = require('./container')
const { checkNames, thrownText, wrong } = require('./error')

/** @typedef {import('./container').User} User */

const OF_PORT = [
  'host',
  'port',
  'www',
  'guests',
  'issuer',
  'audience',
  'issuerKey',
  'authenticate',
  'origins',
  'trustedProxies',
  'webKeyFile',
  'limits',
  'tls',
  'revealErrors',
]

const LIMITS = [
  'socketsMax',
  'userSocketsMax',
  'addressSocketsMax',
  'viewsMax',
  'messageBytesMax',
  'userRate',
  'addressRate',
]

const LIMIT_MAX = 2 ** 32 - 1

/** @param {unknown} value */
const shown = (value) => inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 80 })

/** @param {unknown} value @returns {value is string} */
const isText = (value) => typeof value === 'string' && value !== '' && value.isWellFormed()

/** Returns the user in options that must name one. @param {any} options @returns {User} */
function checkedUser({ caller, claims = {} }) {
  if (!isText(caller))
    wrong('caller', `must be the id of a user, which is a non-empty string, not ${shown(caller)}`)
  if (!isRecord(claims)) wrong('claims', `must be an object, not ${shown(claims)}`)
  try {
    return { caller, claims: copied(claims, 'claims') }
  } catch (error) {
    if (!(error instanceof Unfit)) throw error
    return wrong('claims', `must be JSON, but has ${error.message}`)
  }
}

/**
 * Returns the user of a call, or `undefined` for an operator's. The presence of the key decides, so that `{ caller: user?.id }` cannot make
 * a stranger an operator.
 *
 * @param {object} options
 */
function userOfCall(options) {
  if ('caller' in options) return checkedUser(options)
  return 'claims' in options ? wrong('claims', 'needs a user: pass "caller", too') : undefined
}

/** Returns an option that takes one string or several as a list. @param {string} name @param {any} given @returns {string[]} */
function texts(name, given = []) {
  const list = [given].flat()
  return list.every(isText)
    ? list
    : wrong(name, `must be a string or an array of strings, not ${shown(given)}`)
}

/** Returns the files of the certificate and its key. @param {any} tls */
function checkedTls(tls) {
  if (tls === undefined) return undefined
  if (!isRecord(tls) || !isText(tls.cert) || !isText(tls.key))
    wrong('tls', 'must be { cert, key }, with the paths of two PEM files')
  checkNames('tls', tls, ['cert', 'key'])
  return [tls.cert, tls.key]
}

/** @param {any} limits */
function checkLimits(limits) {
  if (!isRecord(limits)) wrong('limits', `must be an object, not ${shown(limits)}`)
  checkNames('limits', limits, LIMITS)
  for (const [name, limit] of Object.entries(limits)) {
    if (limit !== undefined && !(Number.isInteger(limit) && limit > 0 && limit <= LIMIT_MAX)) {
      wrong(`limits.${name}`, `must be a whole number from 1 to ${LIMIT_MAX}, not ${shown(limit)}`)
    }
  }
}

/** @param {any} options @param {string[]} issuers */
function checkSignIn({ guests, audience, issuerKey, authenticate }, issuers) {
  if (guests !== undefined && typeof guests !== 'boolean')
    wrong('guests', `must be true or false, not ${shown(guests)}`)
  if (authenticate !== undefined && typeof authenticate !== 'function')
    wrong('authenticate', `must be a function, not ${shown(authenticate)}`)
  if (issuerKey !== undefined && issuers.length === 0)
    wrong('issuerKey', 'needs an "issuer": pass the `iss` of the tokens that it signs, too')
  if (issuers.length > 0) {
    if (authenticate !== undefined)
      wrong('authenticate', 'and "issuer" both verify tokens: pass only one of them')
  } else if (audience !== undefined)
    wrong('audience', 'needs an "issuer": pass the URL of the login service, too')
  else if (!guests && authenticate === undefined)
    wrong('listenForUsers', 'needs a way to sign in: pass guests: true, "issuer" or "authenticate"')
}

/** Checks the options of `listenForUsers`, and returns those of `PortOptions` except for `authenticate`. @param {any} options */
function describePort(options) {
  if (!isRecord(options)) wrong('listenForUsers', `takes an object of options, not ${shown(options)}`)
  checkNames('listenForUsers', options, OF_PORT)
  for (const name of ['host', 'www', 'issuerKey', 'webKeyFile']) {
    if (options[name] !== undefined && !isText(options[name]))
      wrong(name, `must be a non-empty string, not ${shown(options[name])}`)
  }
  const { guests = false, revealErrors = false, issuerKey, limits = {} } = options
  const [issuers, audiences, origins, trustedProxies] = [
    'issuer',
    'audience',
    'origins',
    'trustedProxies',
  ].map((name) => texts(name, options[name]))
  checkSignIn(options, issuers)
  if (typeof revealErrors !== 'boolean')
    wrong('revealErrors', `must be true or false, not ${shown(revealErrors)}`)
  checkLimits(limits)
  return {
    guests,
    issuers,
    audiences,
    issuerKey,
    origins,
    trustedProxies,
    webKeyFile: options.webKeyFile,
    limits,
    revealErrors,
    tls: checkedTls(options.tls),
  }
}

/**
 * Calls the application's `authenticate`, and resolves with the JSON of a `Verdict`. It never rejects.
 *
 * @param {(token: string) => unknown} authenticate @param {string} token
 */
async function verdict(authenticate, token) {
  try {
    // Leave the job first: it may run in the middle of the application's call of `getProvisionalState`.
    /** @type {any} */
    const result = await Promise.resolve(token).then(authenticate)
    if (result === null || result === undefined)
      return JSON.stringify({ refused: 'authenticate refused the token' })
    if (!isRecord(result))
      throw new TypeError(
        `it must return { caller, claims, expires } or null, not a value of type ${typeof result}`,
      )
    checkNames('a sign-in', result, ['caller', 'claims', 'expires'])
    const expires = result.expires ?? Infinity
    if (typeof expires !== 'number' || !(expires >= 0))
      wrong('expires', `must be a number of milliseconds since 1970, not ${shown(expires)}`)
    return JSON.stringify({
      signedIn: [checkedUser(result), expires > Number.MAX_SAFE_INTEGER ? null : Math.floor(expires)],
    })
  } catch (error) {
    return JSON.stringify({ unavailable: `authenticate: ${thrownText(error)}`.toWellFormed() })
  }
}

module.exports = { checkedUser, describePort, userOfCall, verdict }
