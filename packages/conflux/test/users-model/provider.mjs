// A model of a sign-in provider's library in the page.

export const FAULTS = ['missing', 'stale', 'slow', 'throws']

export class Provider {
  /** The account that is signed in, or `null`. */
  account = null
  /** One of `FAULTS`, or `null`. */
  fault = null
  #issued = new Map()
  #cached = null

  /** Only a node can read an opaque token. A provider that answers at once returns no promise, unless it is slow. */
  constructor(clock, { isOpaque, lifeMs, answersAtOnce }) {
    Object.assign(this, { clock, isOpaque, lifeMs, answersAtOnce })
  }

  /** The user whom a token of this moment would name. */
  get named() {
    return this.fault === 'missing' ? 'guest' : (this.account ?? 'guest')
  }

  userOf = (token) => this.#issued.get(token)

  /** Returns the token of the moment, perhaps late. */
  token(refusal, delayMs) {
    if (this.fault === 'throws') throw new Error('the provider is down')
    const token = this.#current(refusal)
    if (this.fault === 'slow') return new Promise((resolve) => setTimeout(resolve, delayMs)).then(() => token)
    return this.answersAtOnce ? token : Promise.resolve(token)
  }

  #current(refusal) {
    if (this.account === null || this.fault === 'missing') return null
    const { now } = this.clock
    const cached = this.userOf(this.#cached)
    const isOld = refusal?.token === this.#cached || cached?.expiresAt - now < this.lifeMs / 3
    if (cached?.caller === this.account && (this.fault === 'stale' || !isOld)) return this.#cached
    const jti = this.#issued.size
    const claims = Buffer.from(JSON.stringify({ iss: 'login', sub: this.account, jti })).toString('base64url')
    this.#cached = this.isOpaque ? `token-${jti}` : `e30.${claims}.signature`
    this.#issued.set(this.#cached, { caller: this.account, expiresAt: now + this.lifeMs })
    return this.#cached
  }
}
