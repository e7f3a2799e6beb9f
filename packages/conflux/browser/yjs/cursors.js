// Connects an `Awareness` of y-protocols to a room's signal. A cursor then ends with its page's socket, and has a verified `caller`.

/** @typedef {import('../../types/yjs.js').YjsAwareness} Awareness */
/** @typedef {import('../../types/users.js').Room} Room */

/** An `Awareness` renews its state every 15 s. */
const TTL_MS = 40_000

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
  #wasReady = false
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
    this.#onSignals()
  }

  /** @param {boolean} isSameUser whether the client still has the user who has sent the cursor */
  close(isSameUser) {
    this.#awareness.off('update', this.#onUpdate)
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
    this.#wasReady = isReady
    // The last signal has ended with its socket.
    if (isBack) this.#send()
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
      const value = cursors.length === 0 ? null : JSON.parse(JSON.stringify(cursors))
      this.#room.signal('yjsAwareness', [value], { ttl: TTL_MS })
    } catch (error) {
      this.#report(error)
    }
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
