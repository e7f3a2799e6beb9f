// A model of a sign-in provider's library in the page.

export const FAULTS = ['missing', 'stale', 'slow', 'throws']

export class Provider {
  /** The account that is signed in, or `null`. */
  account = null
  /** One of `FAULTS`, or `null`. */
  fault = null
  #issued = new Map()
  #cached = null

  /** Only a node can read an opaque token. */
  constructor(clock, { isOpaque, lifeMs }) {
    Object.assign(this, { clock, isOpaque, lifeMs })
  }

  userOf = (token) => this.#issued.get(token)

  /** Returns the token of the moment, perhaps late. */
  async token(refusal, delayMs) {
    if (this.fault === 'throws') throw new Error('the provider is down')
    const token = this.#current(refusal)
    if (this.fault === 'slow') await new Promise((resolve) => setTimeout(resolve, delayMs))
    return token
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
