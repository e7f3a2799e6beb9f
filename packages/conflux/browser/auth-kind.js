// The kind of room that stores the records of better-auth. It is bundled with the container, so it imports nothing.
//
// A record lives in the room that the hash of its id selects. Each of its unique values is claimed in the room of that value's hash.

/** @typedef {import('../types/auth-kind.js').AuthRecord} AuthRecord */
/** @typedef {import('../types/auth-kind.js').AuthWrite} Write */
/** @typedef {import('../types/auth-kind.js').AuthState} State */
/** @typedef {import('../index.js').Context<State>} Call */
/** @typedef {{ model: string, id: string, record: AuthRecord | null, claims: string[], removeAt: number | null }} Stored */
/** @typedef {Stored | { claim: string, isHeld: boolean }} Change */

/** The number of rooms. It and the hash are part of the stored format. */
const ROOMS = 1024

/** An expired record stays this long, so that better-auth can still report it as expired. */
const GRACE_MS = 86_400_000

/** @type {<Value>(object: Record<string, Value> | undefined, key: string) => Value | undefined} */
const own = (object, key) => (object && Object.hasOwn(object, key) ? object[key] : undefined)

/** Returns the room for a key, by FNV-1a. @param {Call} call @param {string} key */
function roomOf({ room }, key) {
  let hash = 0x811c9dc5
  for (let nth = 0; nth < key.length; nth++) hash = Math.imul(hash ^ key.charCodeAt(nth), 0x01000193)
  return `${String(room).split('/')[0]}/${((hash >>> 16) ^ hash) & (ROOMS - 1)}`
}

/**
 * Checks writes against the rooms, and queues their changes. Returns the changes of the call's own room.
 * Each write sees the records from before the call, without the earlier writes of the list.
 *
 * @param {Call} call @param {Write[]} writes @param {import('../types/auth-kind.js').AuthKindOptions['onWrite']} onWrite
 */
function commit(call, writes, onWrite) {
  const { read, also } =
    /** @type {{ read: (room: string) => State, also: (...args: unknown[]) => void }} */ (
      /** @type {unknown} */ (call)
    )
  const stateOf = (/** @type {string} */ key) =>
    roomOf(call, key) === call.room ? call.state : read(roomOf(call, key))
  /** @type {Map<string, Change[]>} */
  const changes = new Map()
  const add = (/** @type {string} */ key, /** @type {Change} */ change) =>
    changes.set(roomOf(call, key), [...(changes.get(roomOf(call, key)) ?? []), change])
  /** @type {Set<string>} */
  const released = new Set()
  /** @type {string[]} */
  const wanted = []

  for (const { model, id, expected, patch, unique = [], expiresBy, mayBeGone } of writes) {
    if (typeof id !== 'string' || [model, id].includes('__proto__'))
      call.reject(`${JSON.stringify(id)} cannot be the id of a ${model}.`)
    const name = JSON.stringify([model, id])
    const state = stateOf(name)
    const before = own(own(state.records, model), id) ?? null
    if (!before && mayBeGone) continue
    if (!expected && before) call.reject(`Another ${model} has that id.`, { taken: ['id'] })
    if (
      expected &&
      (!before || Object.entries(expected).some(([field, value]) => (before[field] ?? null) !== value))
    )
      call.reject(`The ${model} has changed meanwhile.`, 'changed')
    /** @type {AuthRecord | null} */
    const after = patch && { ...before, ...patch, id }
    onWrite?.(call, { model, before, after })

    const values = after ? unique.map((fields) => fields.map((field) => after[field] ?? null)) : []
    const claims = [
      ...new Set(
        values.flatMap((list, nth) =>
          list.includes(null) ? [] : JSON.stringify([model, unique[nth], list]),
        ),
      ),
    ]
    const held = own(state.notes, name)?.claims ?? []
    for (const claim of held) if (!claims.includes(claim)) released.add(claim)
    wanted.push(...claims.filter((claim) => !held.includes(claim)))
    const expiry = after && expiresBy ? Date.parse(String(after[expiresBy])) : NaN
    add(name, {
      model,
      id,
      record: after,
      claims,
      removeAt: Number.isNaN(expiry) ? null : Math.max(expiry, call.time) + GRACE_MS,
    })
  }

  for (const claim of released) add(claim, { claim, isHeld: false })
  for (const [nth, claim] of wanted.entries()) {
    if (wanted.indexOf(claim) < nth || (own(stateOf(claim).claims, claim) && !released.has(claim))) {
      const [model, fields] = JSON.parse(claim)
      call.reject(`Another ${model} has that ${fields.join(' and ')}.`, { taken: fields })
    }
    add(claim, { claim, isHeld: true })
  }
  for (const [room, list] of changes) if (room !== call.room) also(room, 'apply', [list])
  const list = changes.get(String(call.room))
  return list ? { changes: list } : null
}

/** @param {State} state @param {Stored} stored */
function store(state, { model, id, record, claims, removeAt }) {
  const name = JSON.stringify([model, id])
  const { records, notes } = state
  state.size += Number(record !== null) - Number(Object.hasOwn(notes, name))
  if (!Object.hasOwn(records, model)) records[model] = {}
  if (record) {
    records[model][id] = record
    notes[name] = { claims, removeAt }
  } else {
    delete records[model][id]
    delete notes[name]
  }

  const wasNext = state.next?.name === name
  if (wasNext) state.next = null
  for (const other of wasNext ? Object.keys(notes) : [name]) {
    const time = own(notes, other)?.removeAt ?? Infinity
    if (time < (state.next?.time ?? Infinity)) state.next = { name: other, time }
  }
}

/** @type {typeof import('../types/auth-kind.js').authKind} */
export function authKind(options = {}) {
  const unknown = Object.keys(options).find((name) => name !== 'onWrite')
  if (unknown !== undefined)
    throw new TypeError(`authKind has no option "${unknown}"; its only option is onWrite`)
  return {
    initialState: { records: {}, notes: {}, claims: {}, size: 0, next: null },
    methods: {},
    internal: {
      write: (call, writes) => commit(call, writes, options.onWrite),
      apply: (_, changes) => ({ changes }),
      expire(call, name) {
        const [model, id] = JSON.parse(name)
        return commit(call, [{ model, id, expected: {}, patch: null }], options.onWrite)
      },
    },
    reduce(state, { changes }) {
      for (const change of /** @type {Change[]} */ (changes)) {
        if ('model' in change) {
          store(state, change)
          continue
        }
        state.size += change.isHeld ? 1 : -1
        if (change.isHeld) state.claims[change.claim] = true
        else delete state.claims[change.claim]
      }
    },
    wake: ({ next }) => next && { time: next.time, method: 'expire', args: [next.name] },
    ended: ({ size }) => size === 0,
    // The models and their fields depend on the plugins of better-auth, so each field is a row. SQLite would ignore a shorter second index.
    tables: {
      auth: {
        from: 'records.$model.$id.$field',
        columns: { value: 'json' },
        indexes: [
          ['model', 'field', 'value', 'id'],
          ['model', 'id', 'field', 'value'],
        ],
      },
    },
  }
}
