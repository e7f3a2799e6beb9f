// Notices the events in a browser after which another user may be signed in. A script cannot watch an `HttpOnly` cookie, but only a
// response can change one: either a response to this page, or to another tab, which the user must then leave to return here.

/** The tabs of an origin report a change of their user on this channel. The message is empty. */
const CHANNEL = 'conflux:user'

/** The values of `initiatorType` for the requests that can sign a user in or out. */
const INITIATORS = new Set(['fetch', 'xmlhttprequest', 'iframe'])

const INPUT_EVENTS = ['click', 'submit']

/** A sign-out may need no request, and Chromium does not report one whose body is never read. An input is therefore a hint, after this time. */
const INPUT_MS = 2000

/** This many calls of token functions are remembered, because the browser reports a request only after its end. */
const SPANS_MAX = 32

/** The latest calls of the token functions of all clients, by `performance.now`. @type {{ owner: Hints, start: number, end: number }[]} */
const spans = []

/** The URLs, without their queries, of the requests that have begun during such a call. @type {Set<string>} */
const tokenUrls = new Set()

export class Hints {
  /** Whether the token function has been seen to make a request. */
  hasSeenTokenRequest = false
  #onHint
  /** @type {PerformanceObserver | undefined} */
  #requests
  /** @type {BroadcastChannel | undefined} */
  #channel
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #inputTimer
  #cookies = ''
  #isStarted = false

  /** @param {(isDirect: boolean) => void} onHint a hint is direct if no token function can have caused it */
  constructor(onHint) {
    this.#onHint = onHint
  }

  /** Does nothing outside a browser's page. */
  start() {
    if (!globalThis.document?.addEventListener) return
    this.#isStarted = true
    this.#cookies = readableCookies()
    globalThis.addEventListener?.('focus', this.#onDirect)
    globalThis.addEventListener?.('storage', this.#onIndirect)
    for (const type of INPUT_EVENTS) document.addEventListener(type, this.#onInput, true)
    document.addEventListener('visibilitychange', this.#onVisibility)
    if (globalThis.PerformanceObserver?.supportedEntryTypes?.includes('resource')) {
      this.#requests = new PerformanceObserver((list) => this.#onRequests(list.getEntries()))
      this.#requests.observe({ type: 'resource' })
    }
    if (globalThis.BroadcastChannel) {
      this.#channel = new BroadcastChannel(CHANNEL)
      this.#channel.addEventListener('message', this.#onDirect)
      // A simulated page has Node's class, which would keep the process alive.
      Object(this.#channel).unref?.()
    }
  }

  stop() {
    if (!this.#isStarted) return
    this.#isStarted = false
    globalThis.removeEventListener?.('focus', this.#onDirect)
    globalThis.removeEventListener?.('storage', this.#onIndirect)
    for (const type of INPUT_EVENTS) globalThis.document?.removeEventListener(type, this.#onInput, true)
    clearTimeout(this.#inputTimer)
    globalThis.document?.removeEventListener('visibilitychange', this.#onVisibility)
    this.#requests?.disconnect()
    this.#channel?.close()
    this.#channel = undefined
  }

  /** Reports the hints that have no event, or whose event is still to come. */
  flush() {
    if (!this.#isStarted) return
    this.#onRequests(this.#requests?.takeRecords() ?? [])
    const before = this.#cookies
    this.#cookies = readableCookies()
    if (this.#cookies !== before) this.#onIndirect()
  }

  notifyOtherTabs() {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin
    this.#channel?.postMessage(null)
  }

  /** Records a call of the token function, whose own requests are not hints. Returns the function that marks its end. */
  beginTokenCall() {
    if (this.#requests === undefined) return () => {}
    const span = { owner: this, start: performance.now(), end: Infinity }
    spans.push(span)
    if (spans.length > SPANS_MAX) spans.shift()
    return () => void (span.end = performance.now())
  }

  /** @param {PerformanceEntry[]} entries */
  #onRequests(entries) {
    const requests = entries.filter((entry) => INITIATORS.has(Object(entry).initiatorType))
    const others = requests.filter((request) => !this.#isForToken(request))
    if (others.length > 0) this.#onIndirect()
  }

  /** @param {PerformanceEntry} request */
  #isForToken({ name, startTime }) {
    const during = spans.filter(({ start, end }) => start <= startTime && startTime <= end)
    if (during.length === 0) return false
    if (during.some(({ owner }) => owner === this)) this.hasSeenTokenRequest = true
    // A sign-in can begin during a call, too. After the first URL, a new one therefore counts as a hint once.
    const [url] = name.split('?')
    const isKnown = tokenUrls.size === 0 || tokenUrls.has(url)
    tokenUrls.add(url)
    return isKnown
  }

  #onDirect = () => this.#onHint(true)

  #onIndirect = () => this.#onHint(false)

  #onInput = () => {
    clearTimeout(this.#inputTimer)
    this.#inputTimer = setTimeout(this.#onDirect, INPUT_MS)
  }

  #onVisibility = () => {
    if (!document.hidden) this.#onDirect()
  }
}

function readableCookies() {
  try {
    return document.cookie
  } catch {
    // A sandboxed frame has none.
    return ''
  }
}
