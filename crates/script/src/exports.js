// The rules for the exports of a JavaScript container: which of them count, and what its hooks may return.
//
// Scripts evaluate this file in their prelude, and the npm package requires a copy. It imports nothing, and captures the built-ins that
// it needs, because a script may replace them while it loads.
'use strict'

const { isArray } = Array
const { entries, fromEntries, getPrototypeOf, hasOwn, keys, values } = Object
const { stringify } = JSON
const { apply } = Reflect
const { toString: functionToString } = Function.prototype

/** @typedef {Record<string, Function>} Functions */

/**
 * @typedef {object} Host the differences between a script and a container inside Node
 * @property {string | undefined} whyNoContext why the methods get no context, if they get none
 * @property {boolean} hasRooms
 * @property {(name: string) => boolean} isMethodName
 * @property {(text: string) => void} warn
 * @property {(text: string) => void} refuse takes a mistake that no call would reveal. New code is refused, but stored code must load
 */

/**
 * @typedef {object} Parts the optional exports that count
 * @property {Functions} views
 * @property {Functions} selects the function `params` of each
 * @property {string} declared the JSON of the tables and the selects, as `Declared` in Rust reads it
 * @property {Functions} signals
 * @property {Function | undefined} audience
 * @property {Functions} internal the internal methods and mutations
 * @property {string | undefined} obstacle why the container admits no users
 * @property {Record<keyof typeof HOOKS, Function | undefined>} hooks
 * @property {Function | undefined} disguise
 * @property {string[]} revealing
 */

/** @typedef {{ mutations: Functions, internalMutations: Functions }} Writes the mutations that count */

/** @typedef {{ names: string[], show: (value: unknown) => string }} Reader the container's methods, and how a message shows a value */

/** The error for a result that a hook must not return. Its message follows the hook's name. */
class InvalidResult extends Error {}

/** The latest time that `wake` can name, in milliseconds: Rust counts nanoseconds in 64 bits. */
const ELAPSED_MAX = 1.8e13

/** @param {unknown} value @returns {value is Record<string, any>} */
const isRecord = (value) => typeof value === 'object' && value !== null && !isArray(value)

/** @param {unknown} table @returns {table is Functions} */
function isTableOfFunctions(table) {
  if (!isRecord(table)) return false
  const names = keys(table)
  for (let i = 0; i < names.length; i++) if (typeof table[names[i]] !== 'function') return false
  return true
}

/** Returns a timer, or `null` for none. @param {any} wake @param {Reader} reader */
function readWake(wake, { names, show }) {
  if (wake === null) return null
  const expected =
    'it must return null, or { at, method, args }: milliseconds of `elapsed`, a name and an array. `time` in place of `at` is in milliseconds since 1970'
  const invalid = (/** @type {string} */ what) => new InvalidResult(`returned ${what}; ${expected}`)
  if (typeof wake !== 'object') throw invalid(show(wake))
  const { at, time, method, args = [] } = wake
  const isWall = at === undefined && time !== undefined
  const due = isWall ? time : at
  if (!(typeof due === 'number' && due > -Infinity && due <= ELAPSED_MAX))
    throw invalid(`${show(due)} as \`${isWall ? 'time' : 'at'}\``)
  if (typeof method !== 'string') throw invalid(`${show(method)} as \`method\``)
  if (!isArray(args)) throw invalid(`${show(args)} as \`args\``)
  if (!names.includes(method))
    throw new InvalidResult(`names the unknown method ${show(method)}; the methods are ${names.join(', ')}`)
  return { at: due > 0 ? due : 0, isWall, method, args: [...args] }
}

/** Returns the open effects by their ids, or `null` for none. @param {any} effects @param {Reader} reader @returns {Record<string, any> | null} */
function readEffects(effects, { show }) {
  // A Set or a Map has no keys, so it would hide its effects. Another realm has another `Object.prototype`.
  if (effects === null || (isRecord(effects) && getPrototypeOf(getPrototypeOf(effects) ?? effects) === null))
    return effects
  throw new InvalidResult(
    `returned ${show(effects)}; it must return an object { [uuid]: { run, args, method, until } }`,
  )
}

/** Returns the ids of the present users. @param {any} users @param {Reader} reader @returns {string[]} */
function readPresent(users, { show }) {
  const expected = 'it must return an array of user ids'
  if (!isArray(users)) throw new InvalidResult(`returned ${show(users)}; ${expected}`)
  for (let i = 0; i < users.length; i++) {
    if (typeof users[i] !== 'string' || !users[i].isWellFormed())
      throw new InvalidResult(`returned an array with ${show(users[i])}; ${expected}`)
  }
  return users
}

/** Returns `true`, or `null` if the room continues. Only `true` ends a room, because its removal cannot be undone. @param {any} isEnded @param {Reader} reader */
function readEnded(isEnded, { show }) {
  if (isEnded === null || typeof isEnded === 'boolean') return isEnded || null
  throw new InvalidResult(`returned ${show(isEnded)}; it must return true or false`)
}

/**
 * The exports through which a state asks the leader for work, in the order of Rust's `Hook`. Each function takes the hook's result,
 * with `null` for `undefined`. It returns `null` if the hook asks for nothing, and may throw `InvalidResult`.
 */
const HOOKS = { wake: readWake, effects: readEffects, present: readPresent, ended: readEnded }

/** The optional exports that `partsOf` reads. */
const PARTS = ['views', 'signals', 'audience', 'internal', 'disguise', 'revealing', ...keys(HOOKS)]

/** Returns the fields of an effect that Rust checks. @param {any} effect */
const fieldsOfEffect = (effect) =>
  isRecord(effect)
    ? { run: effect.run, args: effect.args, method: effect.method, until: effect.until }
    : effect

/** The exports that hold mutations. */
const WRITES = /** @type {const} */ (['mutations', 'internalMutations'])

/** @type {Writes} */
const NO_WRITES = { mutations: {}, internalMutations: {} }

/** Returns whether the exports have anything under the names for mutations. @param {any} source */
const hasMutations = (source) => source?.mutations !== undefined || source?.internalMutations !== undefined

/** Returns whether the exports have methods, whose actions need a reducer. @param {any} source */
const needsReducer = ({ methods, internal }) =>
  (isRecord(methods) && keys(methods).length > 0) ||
  (isTableOfFunctions(internal) && keys(internal).length > 0)

/** Returns why the mutations cannot be used, or `undefined` if they can. @param {any} source */
function obstacleToMutations(source) {
  const invalid = WRITES.find((table) => source[table] !== undefined && !isTableOfFunctions(source[table]))
  if (invalid !== undefined) return `"${invalid}" is not an object of functions`
  if (!isRecord(source.initialState)) return 'mutations need an "initialState" that is an object'
  if (hasOwn(source.initialState, '$conflux'))
    return '"initialState" has the key "$conflux", which is reserved'
  const tables = ['methods', 'internal', ...WRITES].filter((table) => isRecord(source[table]))
  for (const table of WRITES) {
    for (const name of keys(source[table] ?? {})) {
      const other = tables.find((it) => it !== table && hasOwn(source[it], name))
      if (other !== undefined) return `"${name}" is both in "${other}" and in "${table}"`
    }
  }
  return undefined
}

/**
 * Returns the mutations of a container, or why they are invalid. Beside `methods` and `reduce`, code for an earlier release may export
 * these names for something else, so a wrong form is then only a warning.
 *
 * @param {any} source @param {boolean} isAllowed whether the container's rules know mutations @param {(text: string) => void} warn
 * @returns {Writes | { problem: string }}
 */
function writesOf(source, isAllowed, warn) {
  if (!hasMutations(source)) return NO_WRITES
  const problem = isAllowed
    ? obstacleToMutations(source)
    : 'the data come from a release without mutations; run `conflux upgrade` to use them'
  if (problem === undefined)
    return { mutations: source.mutations ?? {}, internalMutations: source.internalMutations ?? {} }
  if (source.methods === undefined || source.reduce === undefined) return { problem }
  warn(`"mutations" and "internalMutations" are ignored: ${problem}`)
  return NO_WRITES
}

/** Returns why `internal` cannot be used, or `undefined` if it can. @param {any} internal @param {Functions} methods @param {Host} host */
function obstacleToInternal(internal, methods, { whyNoContext, isMethodName }) {
  if (whyNoContext !== undefined) return `${whyNoContext}, so they cannot know the caller`
  if (!isTableOfFunctions(internal)) return '"internal" is not an object of functions'
  for (const name of keys(internal)) {
    if (hasOwn(methods, name)) return `"${name}" is both in "methods" and in "internal"`
    if (!isMethodName(name)) return `"${name}" in "internal" is not a valid name for a method`
  }
  return undefined
}

/** The exports that hold declarations, each with the test for one of them. */
const DECLARATIONS = {
  tables: (/** @type {any} */ table) =>
    typeof table?.from === 'string' &&
    (table.from === '' || table.from.includes('$') || isRecord(table.columns)),
  selects: (/** @type {any} */ select) => select?.sql !== undefined,
}

/** Returns whether an export has at least one declaration. Otherwise its name is the application's own. @param {any} source @param {keyof typeof DECLARATIONS} name */
const declares = (source, name) => isRecord(source[name]) && values(source[name]).some(DECLARATIONS[name])

/** Returns the declarations in an export. @param {any} source @param {keyof typeof DECLARATIONS} name @param {Host} host @returns {Record<string, any>} */
function declarationsOf(source, name, { warn }) {
  if (declares(source, name)) return source[name]
  const isEmpty = source[name] === undefined || (isRecord(source[name]) && keys(source[name]).length === 0)
  if (!isEmpty)
    warn(
      `"${name}" is ignored: it is not an object whose entries have ${name === 'tables' ? '"from" and "columns"' : '"sql"'}`,
    )
  return {}
}

/** Stands for a function in the JSON of declarations, as in `tables.rs`. */
const FUNCTION = '(function)'

/** Returns the functions of selects, and the JSON of all declarations. @param {Record<string, any>} tables @param {Record<string, any>} selects */
function declaredOf(tables, selects) {
  const functions = entries(selects).map(([name, select]) => [
    name,
    typeof select?.params === 'function' ? select.params : () => ({}),
  ])
  return {
    selects: fromEntries(functions),
    declared: stringify({ tables, selects }, (_, value) => (typeof value === 'function' ? FUNCTION : value)),
  }
}

/** Likely names for the exports whose absence no call would reveal. */
const MISSPELT = entries({
  invariants: 'invariant',
  migration: 'migrate',
  migrations: 'migrate',
  internalMutation: 'internalMutations',
})

/** @param {any} source @param {Host} host */
function refuseMisspelt(source, { refuse }) {
  for (const [name, meant] of MISSPELT) {
    if (source[name] !== undefined && source[meant] === undefined)
      refuse(`"${name}" would never run; did you mean "${meant}"? Rename it if it is only a helper`)
  }
}

/**
 * Refuses a function such as `(state) => { n: 1 }`, whose braces begin a body in which `n` is a label.
 *
 * @param {Record<string, any>} functions
 * @param {Host} host
 */
function refuseLabels(functions, { refuse }) {
  for (const name of keys(functions)) {
    const source = typeof functions[name] === 'function' ? apply(functionToString, functions[name], []) : ''
    if (/^(?:\([^()]*\)|[\w$]+)\s*=>\s*\{\s*[\w$]+\s*:(?!:)[^;{}\n]*\s*\}$/.test(source))
      refuse(
        `${name} returns nothing, because braces after => begin a body: write => ({ ... }) to return an object`,
      )
  }
}

/** Returns the signals and their audience. @param {any} source @param {string | undefined} obstacle why the container admits no users @param {Host} host */
function signalsOf({ signals, audience }, obstacle, { warn }) {
  const why = isTableOfFunctions(signals) ? obstacle : 'it is not an object of functions'
  if (signals === undefined) {
    if (typeof audience === 'function') warn('"audience" is ignored: it needs "signals"')
  } else if (why !== undefined) warn(`"signals" is ignored: ${why}`)
  else {
    if (typeof audience !== 'function')
      warn('no user receives signals: export a function "audience", which says who does')
    return { signals, audience: typeof audience === 'function' ? audience : undefined }
  }
  return { signals: {}, audience: undefined }
}

/**
 * Returns the optional exports of a container, which depend on each other. Code for an earlier release may export these names for
 * something else, so a wrong form is only a warning.
 *
 * @param {any} source the exports, whose `methods` are valid @param {Writes} writes @param {Host} host @returns {Parts}
 */
function partsOf(source, { mutations, internalMutations }, host) {
  const { views = declares(source, 'selects') ? {} : undefined } = source
  const methods = { ...source.methods, ...mutations }
  const isMutating = keys(mutations).length + keys(internalMutations).length > 0
  const ownInternal = source.internal === undefined && isMutating ? {} : source.internal
  /** @type {(name: keyof typeof HOOKS, obstacle: string | undefined) => Function | undefined} */
  const hook = (name, obstacle) => {
    if (source[name] === undefined) return undefined
    if (typeof source[name] !== 'function') host.warn(`"${name}" is ignored: it is not a function`)
    else if (obstacle !== undefined)
      host.refuse(`"${name}" would never run: ${obstacle}. Rename it if it is only a helper`)
    else return source[name]
    return undefined
  }
  const tables = declarationsOf(source, 'tables', host)
  const selects = declarationsOf(source, 'selects', host)
  const hasSelects = keys(selects).length > 0
  const obstacle =
    isTableOfFunctions(views) && (keys(views).length > 0 || hasSelects)
      ? obstacleToInternal(ownInternal === undefined ? {} : ownInternal, methods, host)
      : '"views" is not an object with at least one function'
  const effects = hook(
    'effects',
    ownInternal === undefined
      ? 'it needs "internal", with the methods that record the outcomes'
      : obstacleToInternal(ownInternal, methods, host),
  )
  const hasInternal =
    obstacle === undefined ||
    effects !== undefined ||
    ((host.hasRooms || isMutating) && obstacleToInternal(ownInternal, methods, host) === undefined)
  if (obstacle !== undefined && (views !== undefined || (source.internal !== undefined && !hasInternal))) {
    host.warn(
      `the container admits no users, and its "views" ${hasInternal ? '' : 'and "internal" '}are ignored: ${obstacle}`,
    )
  }
  const internal = { ...(hasInternal ? ownInternal : undefined), ...internalMutations }
  const hooks = {
    wake: hook('wake', undefined),
    effects,
    present: hook(
      'present',
      hasOwn(internal, 'presence') && (obstacle === undefined || effects !== undefined)
        ? undefined
        : 'it needs "views" and the method "internal.presence"',
    ),
    ended: hook('ended', host.hasRooms ? undefined : 'it needs "rooms" to be true'),
  }
  const ofSignals = signalsOf(source, obstacle, host)
  refuseMisspelt(source, host)
  refuseLabels({ ...methods, ...internal, reduce: source.reduce }, host)
  if (obstacle === undefined) refuseLabels(views, host)
  if (obstacle !== undefined)
    return {
      views: {},
      ...declaredOf(tables, {}),
      ...ofSignals,
      internal,
      obstacle,
      hooks,
      disguise: undefined,
      revealing: [],
    }
  const revealing = isArray(source.revealing)
    ? source.revealing.filter((/** @type {unknown} */ name) => typeof name === 'string')
    : []
  for (const name of revealing) {
    if (!hasOwn(methods, name) && !hasOwn(internal, name))
      host.warn(`"revealing" names "${name}", which cannot be called`)
  }
  return {
    views,
    ...declaredOf(tables, selects),
    ...ofSignals,
    internal,
    obstacle,
    hooks,
    disguise: typeof source.disguise === 'function' ? source.disguise : undefined,
    revealing,
  }
}

/** The exports that belong to each kind of room, and not beside `rooms`. */
const OF_KIND = ['initialState', 'invariant', 'migrate', 'sample', ...PARTS]

/** Returns whether the exports declare kinds of room. Beside `methods`, `rooms` may be the application's own name. @param {any} source */
const hasKinds = (source) =>
  isRecord(source.rooms) && source.methods === undefined && source.reduce === undefined

/**
 * Returns the name and the exports of each kind of room, or why they are invalid.
 *
 * @param {any} source exports for which `hasKinds` holds @param {boolean} [allowsMutations] @returns {[string, any][] | string}
 */
function kindsOf(source, allowsMutations = true) {
  const names = keys(source.rooms)
  if (names.length === 0)
    return '"rooms" is empty: name a container for each kind of room, as in { lobby, table }'
  const misplaced =
    OF_KIND.find((name) => source[name] !== undefined) ??
    (declares(source, 'tables') ? 'tables' : declares(source, 'selects') ? 'selects' : undefined)
  if (misplaced !== undefined)
    return `"${misplaced}" is beside "rooms", where it has no effect: move it into a kind, such as "${names[0]}"`
  if (source.sortRoom !== undefined && typeof source.sortRoom !== 'function')
    return '"sortRoom" must be a function'
  /** @type {[string, any][]} */
  const kinds = []
  for (const name of names) {
    // `RoomKind::is_valid_name` has the same rule.
    if (!/^[\w-]{1,64}$/.test(name))
      return `the kind of room "${name}" has an invalid name: use 1 to 64 ASCII letters, digits, _ and -`
    const given = source.rooms[name]
    const isInDefault = given?.methods === undefined && !(allowsMutations && hasMutations(given))
    const kind = isInDefault && isRecord(given?.default) ? given.default : given
    if (!isRecord(kind))
      return `"rooms.${name}" must be a container, as in: import * as ${name} from './${name}.js'`
    if (hasKinds(kind)) return `"rooms.${name}" has kinds of its own: list them all in the outer "rooms"`
    kinds.push([name, kind])
  }
  return kinds
}

/** Returns a room's new name, or `null` to drop the room. @param {unknown} name the result of `sortRoom` @param {Pick<Reader, 'show'>} reader */
function readSorted(name, { show }) {
  if (name === null || (typeof name === 'string' && name.isWellFormed())) return name
  throw new InvalidResult(
    `returned ${show(name)}; it must return the room's new name, or null to drop the room`,
  )
}

module.exports = {
  HOOKS,
  InvalidResult,
  MISSPELT,
  PARTS,
  declares,
  fieldsOfEffect,
  hasKinds,
  hasMutations,
  isTableOfFunctions,
  kindsOf,
  needsReducer,
  partsOf,
  readSorted,
  writesOf,
}
