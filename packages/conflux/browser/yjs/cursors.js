// Connects an `Awareness` of y-protocols to a room's signal. A cursor then ends with its page's socket, and has a verified `caller`.
import { bytesOf } from '../connection.js'
import { invalid } from '../users/errors.js'
import { sessionOf } from './transfer.js'

/** @typedef {import('../../types/yjs.js').YjsAwareness} Awareness */
/** @typedef {import('../../types/users.js').Room} Room */

const TTL_MS = 40_000

/** A ping renews the signal after this time. An `Awareness` renews its state by a timer, which a hidden tab runs only once a minute. */
const RENEW_MS = 20_000

/** The node's limit for a signal, less the brackets of the arguments. */
const BYTES_MAX = 4090

const sizeOf = (/** @type {unknown} */ value) => bytesOf(JSON.stringify(value))

/**
 * The open instances of each client. A page has one signal in a room, so the providers of one room share it.
 *
 * @type {WeakMap<object, Set<Cursors>>}
 */
const instances = new WeakMap()

export class Cursors {
  /** The open instances of this client, including this one. */
  #siblings
  #room
  #awareness
  #report
  #signals
  #unsubscribe
  #wasReady = false
  #sentAt = 0
  /** The fields that were reported as too large. @type {Set<string>} */
  #reported = new Set()
  /** The JSON of the states that the signal has added, by their Yjs ids. @type {Map<number, string>} */
  #shown = new Map()

  /** @param {Room} room @param {Awareness} awareness @param {(error: unknown) => void} report */
  constructor(room, awareness, report) {
    this.#room = room
    this.#awareness = awareness
    this.#report = report
    this.#siblings = (instances.get(room.client) ?? new Set()).add(this)
    instances.set(room.client, this.#siblings)
    this.#signals = room.signals('yjsAwareness')
    this.#signals.subscribe(this.#onSignals)
    awareness.on('update', this.#onUpdate)
    this.#unsubscribe = sessionOf(room).onPing(() => {
      if (Math.abs(Date.now() - this.#sentAt) > RENEW_MS) this.#send()
    })
    this.#onSignals()
  }

  /** @param {boolean} isSameUser whether the client still has the user who has sent the cursor */
  close(isSameUser) {
    this.#awareness.off('update', this.#onUpdate)
    this.#unsubscribe()
    this.#siblings.delete(this)
    if (isSameUser) this.#send()
    this.#signals.close()
    this.#show([])
  }

  #onUpdate = (/** @type {unknown} */ _, /** @type {unknown} */ origin) => {
    if (origin !== this) this.#send()
  }

  #onSignals = () => {
    const isReady = this.#signals.status() === 'ready'
    const isBack = isReady && !this.#wasReady
    const isRemoved = this.#wasReady && this.#signals.error()?.code === 'rejected'
    this.#wasReady = isReady
    // The last signal has ended with its socket.
    if (isBack) this.#send()
    if (isRemoved) this.#room.signal('yjsAwareness', [null])
    this.#show(this.#signals.get())
  }

  #send() {
    if (!this.#wasReady) return
    const inRoom = [...this.#siblings].filter((other) => other.#room.name === this.#room.name)
    const cursors = inRoom
      .map((other) => ({ client: other.#awareness.clientID, state: other.#awareness.getLocalState() }))
      .filter(({ state }) => state !== null)
    try {
      // Editors put instances of classes into their state.
      const value = cursors.length === 0 ? null : this.#fitted(JSON.parse(JSON.stringify(cursors)))
      this.#sentAt = Date.now()
      this.#room.signal('yjsAwareness', [value], { ttl: TTL_MS })
    } catch (error) {
      this.#report(error)
    }
  }

  /** Removes the largest fields until the cursors fit into a signal, so that the other fields keep working. @param {{ state: Record<string, unknown> }[]} cursors */
  #fitted(cursors) {
    if (sizeOf(cursors) <= BYTES_MAX) return cursors
    const fields = cursors.flatMap(({ state }) =>
      Object.entries(state).map(([key, value]) => ({ state, key, bytes: sizeOf(value) })),
    )
    fields.sort((one, other) => other.bytes - one.bytes)
    for (const { state, key, bytes } of fields) {
      delete state[key]
      const message = `the field "${key}" of the awareness is not shared, because it has ${bytes} bytes, and a page's cursors may have ${BYTES_MAX}`
      if (!this.#reported.has(key)) this.#report(invalid(message))
      this.#reported.add(key)
      if (sizeOf(cursors) <= BYTES_MAX) break
    }
    return cursors
  }

  /** @param {readonly import('../../types/users.js').Signal[]} signals */
  #show(signals) {
    const { clientID, states, meta } = this.#awareness
    /** @type {Map<number, string>} */
    const now = new Map()
    for (const { caller, value } of signals) {
      for (const cursor of Array.isArray(value) ? value : []) {
        const isValid =
          Number.isInteger(cursor?.client) && typeof cursor.state === 'object' && cursor.state !== null
        if (isValid && cursor.client !== clientID)
          now.set(cursor.client, JSON.stringify({ ...cursor.state, caller }))
      }
    }

    const removed = [...this.#shown.keys()].filter((client) => !now.has(client))
    const changed = [...now].filter(([client, json]) => this.#shown.get(client) !== json)
    const added = changed.map(([client]) => client).filter((client) => !this.#shown.has(client))
    const updated = changed.map(([client]) => client).filter((client) => this.#shown.has(client))
    this.#shown = now
    if (removed.length + changed.length === 0) return
    for (const client of removed) {
      states.delete(client)
      meta.delete(client)
    }
    for (const [client, json] of changed) {
      states.set(client, JSON.parse(json))
      // The end of the signal removes the state, and not the timeout of the `Awareness`.
      meta.set(client, { clock: 0, lastUpdated: Infinity })
    }
    this.#awareness.emit('change', [{ added, updated, removed }, this])
    this.#awareness.emit('update', [{ added, updated, removed }, this])
  }
}
