// A model of a browser tab, which can freeze or crash at any write to the storage of its device.
import { AsyncLocalStorage } from 'node:async_hooks'
import { ReceiptsSocket } from './receipts.mjs'

/** Gives each timer to the tab that has set it. */
export const currentTab = new AsyncLocalStorage()

export class Tab {
  /** `running`, `frozen` or `crashed`. */
  state = 'running'
  /** The fate of the tab at its next write: `{ when, state }`, where `when` is `before`, `within` or `after`. */
  trap = null
  sockets = new Set()
  #device
  #deferred = []
  #lastOperation = Promise.resolve()
  #listeners = new Set()

  /** `device` has the `texts` of the storage, its `fault`, and the `tabs`. It gets `written`. */
  constructor(device) {
    this.#device = device
    const run = (work) => this.run(work)
    const { sockets } = this
    this.WebSocket = class extends ReceiptsSocket {
      constructor(url) {
        super(device.cluster, url)
        sockets.add(this)
      }

      dispatchEvent(event) {
        device.resumed('a message')
        run(() => super.dispatchEvent(event))
      }
    }
  }

  /** Runs a function in the tab, as soon as it is running. */
  run(work) {
    if (this.state === 'running') return currentTab.run(this, work)
    if (this.state === 'frozen') this.#deferred.push(work)
  }

  enter(state) {
    if (this.state === 'crashed') return
    this.state = state
    if (state === 'crashed') for (const socket of this.sockets) socket.close()
    if (state === 'running') for (const work of this.#deferred.splice(0)) this.run(work)
  }

  storage = {
    get: (key) => this.#operation(() => this.#device.texts.get(key)),
    update: (key, change, isDurable) => this.#operation(() => this.#update(key, change, isDurable), true),
    watch: (listener) => {
      this.#listeners.add(listener)
      return () => this.#listeners.delete(listener)
    },
  }

  /** Resolves in this tab after the storage's latency. */
  #pause() {
    const { clock, storageLatency } = this.#device
    return new Promise((resolve) => {
      clock.at(clock.now + storageLatency, () => {
        this.#device.resumed('the storage')
        this.run(resolve)
      })
    })
  }

  #operation(work, isUpdate = false) {
    const result = this.#lastOperation.then(async () => {
      if (isUpdate) this.#spring('before')
      await this.#pause()
      if (this.#device.fault === 'broken') throw new Error('the connection to the database is lost')
      const value = work()
      await this.#pause()
      return value
    })
    this.#lastOperation = result.catch(() => {})
    return result
  }

  #update(key, change, isDurable) {
    const device = this.#device
    const { texts } = device
    const writes = [...change(texts.get(key))]
    const grows = writes.some(([written, text]) => (text?.length ?? 0) > (texts.get(written)?.length ?? 0))
    if (grows && device.isFull()) throw new DOMException('the disk is full', 'QuotaExceededError')
    for (const [position, [written, text]] of writes.entries()) {
      if (position > 0 && this.trap?.state === 'crashed' && this.#spring('within')) return
      const before = texts.get(written)
      if (text === undefined) texts.delete(written)
      else texts.set(written, text)
      device.written(this, written, before, text)
    }
    if (writes.length === 0) return
    // A tab that stops here has not notified the others.
    if (this.#spring('after') || !isDurable) return
    for (const other of device.tabs) if (other !== this) other.notify(key)
  }

  notify(key) {
    const { clock, noticeLatency } = this.#device
    clock.at(clock.now + noticeLatency, () => this.run(() => this.#listeners.forEach((run) => run(key))))
  }

  /** Returns whether the trap has stopped the tab. */
  #spring(when) {
    if (this.trap?.when !== when) return false
    this.#device.count(`${this.trap.state} ${when} a write`)
    this.enter(this.trap.state)
    this.trap = null
    return true
  }
}
