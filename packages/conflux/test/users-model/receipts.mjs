// A plain model of a cluster that takes the calls of outboxes. Its one view lists the rows that the user has added.
import { Socket } from './socket.mjs'

const REQUEST_ID_MS = 300_000
const WINDOW = 16

export class ReceiptsCluster {
  down = new Set()
  latency = 5
  sockets = new Set()
  /** The fields of the refusal that each new call in the default room gets, or `null`. */
  obstacle = null
  /** Changes with each restore, which makes earlier times worthless. */
  generation = 1
  /** The rows in the order of their calls, the receipts by user and outbox, and the time of the last displaced receipt. */
  state = { rows: [], receipts: new Map(), forgotten: 0 }

  /** `observer` gets `arrived`, `decided` and `violation`. A token is the name of its user. */
  constructor(clock, observer) {
    Object.assign(this, { clock, observer })
  }

  rowsOf = (user) => this.state.rows.filter((row) => row.user === user).map((row) => row.id)

  endSockets() {
    for (const socket of this.sockets) socket.end()
  }

  restore(state) {
    this.state = structuredClone(state)
    this.generation += 1
    this.endSockets()
  }

  /** Drops the receipts whose request ids have expired, as a flood of other outboxes would. */
  displace() {
    const { state } = this
    for (const [key, { decidedAt }] of state.receipts) {
      if (this.clock.now - decidedAt <= REQUEST_ID_MS) continue
      state.receipts.delete(key)
      state.forgotten = Math.max(state.forgotten, decidedAt)
    }
  }

  /** Returns the answer to a call. The method `add` adds a row, `skip` does nothing, and `reject` rejects. */
  decide(user, key, { number, oldest, since, method, args: [id] }) {
    const { state } = this
    const receipt = state.receipts.get(key)
    const last = receipt?.last ?? 0
    if (number <= last) {
      const outcome = last - number < WINDOW ? receipt.outcomes.get(number) : undefined
      const isErased = outcome === 'rejected' && this.clock.now - receipt.decidedAt > REQUEST_ID_MS
      return isErased ? 'failed' : (outcome ?? 'unknown')
    }
    const [generation, time] = since.split('-').map(Number)
    if (receipt === undefined && (generation === this.generation ? time : 0) < state.forgotten)
      return 'unknown'
    if (number !== Math.max(last + 1, oldest)) return 'retry'
    if (this.obstacle !== null) return 'obstacle'

    const outcome = method === 'reject' ? 'rejected' : 'done'
    this.observer.decided(id, user)
    if (method === 'add') state.rows.push({ id, user })
    const outcomes = (receipt?.outcomes ?? new Map()).set(number, outcome)
    state.receipts.set(key, { last: number, outcomes, decidedAt: this.clock.now })
    return outcome
  }
}

export class ReceiptsSocket extends Socket {
  user = null
  #outboxId
  /** The text of each open view's last value, by id. */
  #views = new Map()

  get #key() {
    return `${this.user} ${this.#outboxId}`
  }

  get #last() {
    return this.#outboxId && (this.cluster.state.receipts.get(this.#key)?.last ?? 0)
  }

  get #time() {
    return `${this.cluster.generation}-${this.clock.now}`
  }

  handle(message) {
    if (message.type === 'hello') this.#welcome(message)
    // Each user has one token, which never expires.
    if (message.type === 'token') this.end('other_user')
    if (message.type === 'call') this.#call(message)
    if (message.type !== 'views') return
    for (const id of message.close) this.#views.delete(id)
    for (const { id } of message.open) this.#views.set(id, undefined)
    this.update()
  }

  /** As a node does, this sends nothing unless a value has changed or there is an answer. */
  update(answers) {
    const value = { user: this.user, rows: this.cluster.rowsOf(this.user) }
    const text = JSON.stringify(value)
    const views = [...this.#views].filter(([, sent]) => sent !== text).map(([id]) => ({ id, value }))
    for (const { id } of views) this.#views.set(id, text)
    if (views.length > 0 || answers) this.say({ type: 'update', views, answers, outbox: this.#last })
  }

  #welcome({ token = 'guest', outboxId }) {
    this.user = token
    this.#outboxId = outboxId
    const limits = { views: 100, messageBytes: 65_536, argumentBytes: 65_536 }
    const fields = { expires: null, limits, outbox: this.#last }
    this.say({ type: 'welcome', caller: this.user, time: this.#time, ...fields })
    this.#ping()
  }

  #ping() {
    this.clock.at(this.clock.now + 5000, () => {
      if (this.isEnded) return
      this.say({ type: 'ping', time: this.#time })
      this.#ping()
    })
  }

  #call(call) {
    const { cluster } = this
    const { number, oldest } = call
    if (call.room === 'other') return this.update([{ number, outcome: 'done' }])
    if (!call.outbox || this.#outboxId === undefined || number < oldest || number >= oldest + WINDOW)
      return cluster.observer.violation(`a node would refuse the message ${JSON.stringify(call)}`)
    cluster.observer.arrived(call)
    const outcome = cluster.decide(this.user, this.#key, call)
    // The other tabs may see the effect before this one has its answer.
    for (const socket of cluster.sockets) if (socket !== this) socket.update()
    const refusal = outcome === 'obstacle' ? { outcome: 'retry', ...cluster.obstacle } : {}
    this.update([{ outbox: true, number, outcome, message: 'no', ...refusal }])
  }
}
