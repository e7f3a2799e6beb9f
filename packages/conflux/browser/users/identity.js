// Who the page's user is, as far as the tokens and the node's `welcome` show it.
import { ENVELOPE_BYTES, bytesOf, randomHex } from '../connection.js'
import { isWellFormed } from '../values.js'
import { invalid, kindOf } from './errors.js'

/**
 * @typedef {object} User the owner of calls and of views' values. It is unknown, then has a token, and then a `caller`
 * @property {string | null | undefined} token the latest one; `null` for a guest, and `undefined` until the function returns
 * @property {string | null} caller the id that a node has confirmed
 * @property {boolean} isAsked whether the token function has been called for this user
 * @property {boolean} mayBeGuest `false` once the page has had a token, until `reconnect`
 */

/** @typedef {{ token: string, message: string }} Refusal a token that a node has refused, and its reason */

/** @typedef {(refusal?: Refusal) => unknown} TokenFunction */

/** A token is sent before the node has stated its limits. */
const TOKEN_BYTES_MAX = 64 * 1024 - 2 * ENVELOPE_BYTES

const GUEST_KEY = 'conflux:guest'

/**
 * @typedef {object} TokenRequest
 * @property {object | null} account the device's account when the request began. The token may be used with no other account
 * @property {Promise<string | null>} token `null` if there is none
 * @property {string | null | undefined} immediate the token, if the function has returned it without a promise
 * @property {number} ticket the number of this call of the function
 */

/** @typedef {{ request: TokenRequest, token: string | null }} TokenAnswer */

export class Identity {
  /** The owner of new calls. */
  user = unknownUser(true)
  /** The user whom a node has last welcomed. The views' values and the calls that were sent are theirs. @type {User | null} */
  confirmed = null
  /** The last refusal since a `welcome`. Its token is `null` if a guest was refused. @type {{ token: string | null, message: string } | null} */
  refusal = null
  /** The secret of this client's guest, once it has one. */
  guest
  /** Whether the application has chosen that secret. */
  hasGivenGuest
  /** The number of times that the token was asked for. */
  asks = 0
  /** Whether the function's last result was not a promise. */
  answersAtOnce = false
  /** Is called before the token function. Its result is called once the function has answered. @type {() => () => void} */
  onAsk = () => () => {}
  #token
  /** The request of `prefetch` or `startWith`, which the next `ask` takes. @type {TokenRequest | null} */
  #prefetched = null
  /** Returns the account of the device's user, if the client stores data. @type {() => object | null} */
  accountNow = () => null

  /** @param {string | null | undefined | TokenFunction} token @param {string | undefined} guest */
  constructor(token, guest) {
    if (token !== null && !['undefined', 'string', 'function'].includes(typeof token))
      throw invalid(`the option token must be a function or a string, got ${kindOf(token)}`)
    if (guest !== undefined && !isSecret(guest))
      throw invalid('the option guest must be a random string of 32 to 256 bytes')
    this.#token = token
    this.guest = guest
    this.hasGivenGuest = guest !== undefined
  }

  /** Whether asking again can give another token. */
  get canChange() {
    return typeof this.#token === 'function'
  }

  /** Asks for the token at once if the user is unknown, so that a sign-in later in this task cannot take over a call. */
  prefetch() {
    if (this.user.isAsked) return
    this.#prefetched = this.ask()
    this.#prefetched.token.catch(() => {})
  }

  /**
   * Gives the unknown user the answer that has revealed the change, and keeps it for the next `ask`. A later answer could name yet another
   * user, who must not get the calls that are made until then.
   *
   * @param {TokenAnswer} answer
   */
  startWith({ request, token }) {
    this.user.isAsked = true
    setToken(this.user, token)
    this.#prefetched = request
  }

  /** Asks for the current token. @returns {TokenRequest} */
  ask() {
    const request = this.#prefetched ?? { account: this.accountNow(), ...this.#askFor(this.user) }
    this.#prefetched = null
    return request
  }

  /** Whether a token is absent although the page was signed in. @param {string | null} token */
  isMissing(token) {
    return token === null && !this.user.mayBeGuest
  }

  /** Makes new calls belong to the user of the token with which the page is about to connect. @param {string | null} token */
  adopt(token) {
    const { user, confirmed } = this
    if (!mayOwn(user, token)) this.user = { ...user, caller: null }
    setToken(this.user, token)
    if (confirmed !== null && compare(confirmed.token, token) === 'same') this.user.caller = confirmed.caller
  }

  /** Records a `welcome`. @param {string | null} token @param {string} caller */
  confirm(token, caller) {
    this.user = { ...this.user, token, caller }
    // A copy, because `adopt` gives the user tokens that no node has seen.
    this.confirmed = { ...this.user }
    this.refusal = null
  }

  /** Makes new calls belong to the user of the next token. @param {boolean} mayBeGuest */
  reset(mayBeGuest) {
    this.user = unknownUser(mayBeGuest)
    this.#prefetched = null
  }

  /** Returns the fields of `hello`. A user who was a guest in this browser proves that, too. @param {string | null} token */
  credentials(token) {
    return token === null
      ? { guest: this.guestSecret() }
      : { token, formerGuest: this.guest ?? storedSecret() }
  }

  /** Returns the guest's secret, which is created at first use. */
  guestSecret() {
    return (this.guest ??= lastingSecret())
  }

  /** @param {User} user */
  #askFor(user) {
    user.isAsked = true
    const ticket = ++this.asks
    const onAnswer = this.onAsk()
    /** @type {string | null | undefined} */
    let immediate
    const ask = async () => {
      try {
        const result = this.#callFunction()
        this.answersAtOnce = typeof result !== 'object' || result === null
        if (this.answersAtOnce) return (immediate = this.#accept(user, result))
        return this.#accept(user, await result)
      } finally {
        onAnswer()
      }
    }
    const token = ask()
    return { token, immediate, ticket }
  }

  #callFunction() {
    const { refusal } = this
    // An application may pass its provider's function, which must not get an argument needlessly.
    const args =
      refusal === null || refusal.token === null ? [] : [{ token: refusal.token, message: refusal.message }]
    return typeof this.#token === 'function' ? this.#token(...args) : this.#token
  }

  /** @param {User} user the one for whom the function was called @param {unknown} result */
  #accept(user, result) {
    const token = checkedToken(result ?? null)
    // A promise that resolves after `reset` may have the next user's token.
    if (user === this.user && user.token === undefined && (token !== null || user.mayBeGuest))
      setToken(user, token)
    return token
  }
}

/**
 * Compares the users of two tokens. Only a node can read a token that is not a JWT, so the result may be `unknown`.
 *
 * @param {string | null | undefined} one @param {string | null} other @returns {'same' | 'other' | 'unknown'}
 */
export function compare(one, other) {
  if (one === other) return 'same'
  if (typeof one !== 'string' || other === null) return 'other'
  const subject = subjectOf(one)
  const otherSubject = subjectOf(other)
  if (subject === null || otherSubject === null) return 'unknown'
  return subject === otherSubject ? 'same' : 'other'
}

/** Whether a token is a user's, or the next `welcome` will show if it is. @param {User} user @param {string | null} token */
export function mayOwn(user, token) {
  const result = compare(user.token, token)
  return result === 'same' || (result === 'unknown' && user.caller !== null)
}

/** Returns the issuer and subject of a JWT, without verifying it. @param {string} token */
function subjectOf(token) {
  try {
    const { iss, sub } = JSON.parse(atob(token.split('.')[1].replaceAll('-', '+').replaceAll('_', '/')))
    return typeof sub === 'string' ? JSON.stringify([iss, sub]) : null
  } catch {
    return null
  }
}

/** @param {boolean} mayBeGuest @returns {User} */
function unknownUser(mayBeGuest) {
  return { token: undefined, caller: null, isAsked: false, mayBeGuest }
}

/** @param {User} user @param {string | null} token */
function setToken(user, token) {
  user.token = token
  user.mayBeGuest &&= token === null
}

/** @param {unknown} token */
export function checkedToken(token) {
  if (token === null) return null
  if (typeof token !== 'string')
    throw invalid(`the token function must return a string or null, got ${kindOf(token)}`)
  if (token === '' || !isWellFormed(token) || bytesOf(JSON.stringify(token)) > TOKEN_BYTES_MAX) {
    throw invalid(
      `a token must be well-formed text of 1 to ${TOKEN_BYTES_MAX} bytes, got ${bytesOf(token)} bytes; return null for a guest`,
    )
  }
  return token
}

/** @param {unknown} value @returns {value is string} */
export const isSecret = (value) =>
  typeof value === 'string' && isWellFormed(value) && bytesOf(value) >= 32 && bytesOf(value) <= 256

/** Without a file for `localStorage`, Node makes it a hidden getter that prints a warning. */
function wouldStorageWarn() {
  const property = Object.getOwnPropertyDescriptor(globalThis, 'localStorage')
  return !globalThis.document && property?.get !== undefined && !property.enumerable
}

export function storedSecret() {
  if (wouldStorageWarn()) return undefined
  try {
    const stored = localStorage.getItem(GUEST_KEY)
    return isSecret(stored) ? stored : undefined
  } catch {
    return undefined
  }
}

/** @param {string} secret */
export function storeSecret(secret) {
  if (wouldStorageWarn()) return
  try {
    localStorage.setItem(GUEST_KEY, secret)
  } catch {
    // Without storage, the guest lasts as long as the client.
  }
}

function lastingSecret() {
  const secret = storedSecret() ?? randomHex(32)
  storeSecret(secret)
  return secret
}
