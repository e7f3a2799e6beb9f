// A model of the link between a page and a node. A subclass is the node's end, and has the method `handle`.

/** The page's end has the members of a WebSocket. */
export class Socket extends EventTarget {
  readyState = 0
  /** Whether the link loses everything, without an error at either end. */
  isHalfOpen = false
  isEnded = false
  /** The arrival of the last message in each direction. */
  #last = { up: 0, down: 0 }
  /** The events on their way to the page, each with the `readyState` that it sets. */
  #inbox = []

  /** `cluster` has a `clock`, a `latency`, its open `sockets`, and the hosts that are `down`. */
  constructor(cluster, url) {
    super()
    this.cluster = cluster
    this.clock = cluster.clock
    this.host = new URL(url).host
    cluster.sockets.add(this)
    this.#toNode(() => {
      if (cluster.down.has(this.host)) return this.end()
      this.#toPage(new Event('open'), 1)
    })
  }

  send(text) {
    this.#toNode(() => this.handle(JSON.parse(text)))
  }

  close() {
    this.readyState = 3
    this.#toNode(() => this.end())
  }

  end(code) {
    if (code) this.say({ type: 'error', code, message: code })
    if (!this.isEnded) this.#toPage(new Event('close'), 3)
    this.isEnded = true
    this.cluster.sockets.delete(this)
  }

  say(message) {
    this.#toPage(Object.assign(new Event('message'), { data: JSON.stringify(message) }), 1)
  }

  #arrival(direction) {
    return (this.#last[direction] = Math.max(this.#last[direction], this.clock.now + this.cluster.latency))
  }

  #toNode(run) {
    if (!this.isHalfOpen) this.clock.at(this.#arrival('up'), () => this.isEnded || run())
  }

  #toPage(event, readyState) {
    if (this.isHalfOpen) return
    this.#inbox.push([event, readyState])
    this.clock.deliver(this.#arrival('down'), () => {
      const [next, state] = this.#inbox.shift()
      if (this.readyState === 3) return
      this.readyState = state
      this.dispatchEvent(next)
    })
  }
}
