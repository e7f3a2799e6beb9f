// One room of `yjsKind` on a plain object, and clients whose messages arrive when a test says so.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { yjsKind } from 'conflux/yjs/kind'

const failure = (code, message = code, data = undefined) => Object.assign(new Error(message), { code, data })

export class World {
  state = {}
  cluster = 'first'
  time = 1e12
  /** The right of each user. The default is `write`. */
  rights = {}
  clients = []
  /** The timers and effects by their ids. */
  pending = new Map()
  #ids = 0

  constructor({ sizeMax, effects }) {
    this.kind = yjsKind({
      access: ({ caller }) => (caller in this.rights ? this.rights[caller] : 'write'),
      sizeMax,
    })
    this.effects = effects
  }

  #context(caller, state, pending) {
    const uuid = () => `id${this.#ids++}`
    return {
      state,
      caller,
      time: this.time,
      elapsed: 0,
      uuid,
      reject(message, data) {
        throw failure('rejected', message, data)
      },
      schedule: (id, time, name, args) => pending.set(id, { time, name, args }),
      cancel: (id) => pending.delete(id),
      pending: (id) => pending.get(id) ?? null,
      run(kind, args) {
        const id = uuid()
        pending.set(id, { kind, args })
        return id
      },
    }
  }

  perform(caller, name, args) {
    this.time += 1
    const [state, pending] = [structuredClone(this.state), new Map(this.pending)]
    const mutation = this.kind.mutations[name] ?? this.kind.internalMutations[name]
    const result = mutation(this.#context(caller, state, pending), ...structuredClone(args))
    Object.assign(this, { state, pending })
    return result
  }

  query(caller, name, args) {
    return structuredClone(this.kind.views[name](this.#context(caller, this.state), ...args))
  }

  /** Runs the timer of the compaction, or its effect. */
  async compactFurther() {
    const [id, next] = [...this.pending].find(([key, { kind }]) => key === 'yjs' || kind) ?? []
    if (next === undefined) return
    if (id === 'yjs') {
      this.time = Math.max(this.time, next.time)
      this.pending.delete(id)
      this.perform(null, next.name, next.args)
      return
    }
    const asOperator = {
      state: async () => this.state,
      perform: async (name, args) => this.perform(null, name, args),
    }
    const result = await this.effects.yjsCompact(next.args, { asOperator, room: null })
    this.pending.delete(id)
    this.perform(null, 'yjsCompacted', [{ result }])
  }

  /** Replaces the state, and drops the timers and effects, as an import may. */
  replace(state) {
    Object.assign(this, { state, pending: new Map() })
  }

  /** Delivers messages until `isDone` holds, or else until nothing has happened for many turns. `tick` advances the timers. */
  async settle(tick, isDone = () => false) {
    for (let quiet = 0; quiet < 3 && !isDone(); quiet++) {
      tick(30_000)
      await nextTurn()
      for (const client of this.clients) if (client.deliver()) quiet = -1
      await nextTurn()
    }
  }

  connect(caller) {
    const client = new Client(this, caller)
    this.clients.push(client)
    return client
  }
}

/** Has the members of a page's client and of its room that a provider uses. */
class Client {
  name = 'doc/1'
  client = this
  isOnline = true
  /** The name of each call and query. */
  asked = []
  views = new Set()
  #world
  #requests = []
  #cluster = ''

  constructor(world, caller) {
    this.#world = world
    this.caller = caller
    this[Symbol.for('conflux.session')] = { clusterId: () => this.#cluster }
  }

  hasLostUser = () => false
  status = () => 'ready'
  subscribe = () => () => {}

  view(name, args) {
    const view = { name, args, status: 'loading', error: null, listeners: new Set() }
    this.views.add(view)
    const ready = () =>
      new Promise((resolve, reject) => {
        view.listeners.add(() => (view.status === 'ready' ? resolve(view.value) : reject(failure('timeout'))))
      })
    return {
      get: () => view.value,
      status: () => view.status,
      error: () => view.error,
      subscribe: (listener) => view.listeners.add(listener),
      ready,
      close: () => this.views.delete(view) && Object.assign(view, { status: 'refused', value: undefined }),
    }
  }

  perform = (name, args) => this.#ask('perform', name, args)
  query = (name, args) => this.#ask('query', name, args)

  #ask(verb, name, args) {
    this.asked.push(name)
    return new Promise((resolve, reject) => {
      this.#requests.push({ run: () => this.#world[verb](this.caller, name, args), resolve, reject })
    })
  }

  /** Runs the next request, and updates the views before it answers. Returns whether the page has got anything. */
  deliver() {
    if (!this.isOnline) return false
    this.#cluster = this.#world.cluster
    const request = this.#requests.shift()
    const { value, error } = outcomeOf(() => request?.run())
    let hasChanged = false
    for (const view of this.views) {
      const now = outcomeOf(() => this.#world.query(this.caller, view.name, view.args))
      hasChanged = show(view, { ...now, status: now.error ? 'refused' : 'ready' }) || hasChanged
    }
    if (error) request.reject(error)
    else request?.resolve(value)
    return hasChanged || request !== undefined
  }

  /** Loses the connection. With `hasArrived`, the next request still takes effect. */
  cut(hasArrived = false) {
    if (hasArrived && this.isOnline) outcomeOf(() => this.#requests[0]?.run())
    this.isOnline = false
    for (const view of this.views) show(view, { status: 'offline', value: view.value, error: null })
    for (const { reject } of this.#requests.splice(0)) reject(failure('unknown'))
  }
}

function outcomeOf(run) {
  try {
    return { value: run(), error: null }
  } catch (error) {
    if (error.code !== 'rejected') throw error
    return { value: undefined, error }
  }
}

function show(view, next) {
  if (view.status === next.status && JSON.stringify(view.value) === JSON.stringify(next.value)) return false
  Object.assign(view, next)
  for (const listener of view.listeners) listener()
  return true
}
