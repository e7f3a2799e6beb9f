// A plain model of a cluster's users' ports, as `docs/reference/users-socket.md` describes them.
import { Socket } from './socket.mjs'

export const VIEWS_MAX = 6
const REQUEST_ID_MS = 300_000

export class Cluster {
  /** The ids of the calls that took effect, in order. */
  log = []
  /** The hosts that refuse connections. */
  down = new Set()
  /** The delay of new messages, in milliseconds. */
  latency = 5
  sockets = new Set()
  /** The numbers of the calls that took effect, by user and page. */
  pages = new Map()

  /** `observer` has `userOf(token)`, and gets `hello`, `otherUser`, `performed`, `signalled`, `tooOld` and `violation`. */
  constructor(clock, observer) {
    Object.assign(this, { clock, observer })
    this.WebSocket = UsersSocket.bind(null, this)
  }

  stop(host) {
    this.down.add(host)
    for (const socket of this.sockets) if (socket.host === host) socket.end()
  }
}

class UsersSocket extends Socket {
  #user = null
  #performed
  #views = new Set()
  #heardAt = 0

  send(text) {
    const message = JSON.parse(text)
    if (message.type === 'hello') this.cluster.observer.hello(message)
    super.send(text)
  }

  dispatchEvent(event) {
    if (event.data?.includes('other_user')) this.cluster.observer.otherUser()
    return super.dispatchEvent(event)
  }

  handle(message) {
    const { observer } = this.cluster
    this.#heardAt = this.clock.now
    if (message.type === 'hello' || message.type === 'token') return this.#signIn(message)
    if (this.#user === null) return observer.violation(`${message.type} was sent before the welcome`)
    if (message.type === 'call') return this.#call(message)
    if (message.type === 'signal') return observer.signalled(message.args[0], this.#user.caller)
    const { close = [], open = [] } = message.type === 'views' ? message : {}
    for (const id of close) this.#views.delete(id)
    for (const { id } of open) {
      if (this.#views.has(id) || this.#views.size >= VIEWS_MAX)
        observer.violation(`the view ${id} is one too many`)
      this.#views.add(id)
    }
    if (open.length > 0) this.#update()
  }

  #signIn({ type, token, page }) {
    const { now } = this.clock
    const user =
      token === undefined ? { caller: 'guest', expiresAt: Infinity } : this.cluster.observer.userOf(token)
    if (user.expiresAt <= now) return this.end('unauthorized')
    if (type === 'token' && user.caller !== this.#user.caller) return this.end('other_user')
    this.#user = user
    const limits = { views: VIEWS_MAX, messageBytes: 65_536, argumentBytes: 65_536 }
    this.say({
      type: 'welcome',
      caller: user.caller,
      time: String(now),
      expires: token === undefined ? null : user.expiresAt - now,
      limits,
    })
    if (type === 'token') return
    const { pages } = this.cluster
    const key = `${user.caller} ${page}`
    this.#performed = pages.get(key) ?? { numbers: new Set(), last: 0 }
    pages.set(key, this.#performed)
    this.#tick()
  }

  #tick() {
    this.clock.at(this.clock.now + 5000, () => {
      const { now } = this.clock
      if (this.isEnded) return
      if (this.#user.expiresAt <= now) return this.end('expired')
      if (now - this.#heardAt > 30_000) return this.end('timeout')
      this.say({ type: 'ping', time: String(now) })
      this.#update()
      this.#tick()
    })
  }

  #call({ number, oldest, since, args: [id] }) {
    const { observer, log } = this.cluster
    const performed = this.#performed
    let outcome = 'done'
    if (performed.numbers.has(number)) outcome = 'done'
    else if (number < performed.last) outcome = 'unknown'
    else if (number > Math.max(performed.last + 1, oldest)) outcome = 'retry'
    else if (this.clock.now - Number(since) > REQUEST_ID_MS) {
      outcome = 'unknown'
      observer.tooOld(id)
    } else {
      performed.numbers.add(number)
      performed.last = number
      observer.performed(id, this.#user.caller)
      log.push(id)
    }
    this.#update([{ number, outcome }])
  }

  #update(answers) {
    const value = { user: this.#user.caller, at: this.clock.now, calls: this.cluster.log.length }
    const update = { type: 'update', views: [...this.#views].map((id) => ({ id, value })), answers }
    // Node b sends its answers whole, and the others send them in parts.
    if (this.host === 'b' || answers === undefined) return this.say(update)
    for (const text of JSON.stringify(update).match(/.{1,200}/g)) this.say({ type: 'part', text })
    this.say({ type: 'end' })
  }
}
