// Shows what a mutation has done: its changes to the state, and the timers, effects and jobs that it has set or ended.

import { code, h } from './dom.js'
import { callCode, clip, dateTime, json, oneLine, shortIds, spaced } from './values.js'

/**
 * @typedef {{op: string, path: string, value?: any, json?: string, absent?: boolean}} Operation
 * @typedef {{type: string, result?: unknown, patch: Operation[]}} MutationAction
 * @typedef {{reason: string, undo: Operation[]}} EditResult
 * @typedef {import('./values.js').PathChange} PathChange
 */

/**
 * A change to one timer, effect or job.
 *
 * @typedef {object} ScheduleChange
 * @property {'timer' | 'effect' | 'job'} kind
 * @property {string} id
 * @property {any} fields those that were set, or `null` if it has ended
 */

/** The key under which a room's state holds its timers, effects and jobs. */
export const SCHEDULE = '$conflux'

/** The name of the call by which an operator edits a state. */
export const EDIT = '(edit)'

/** A row of the list has space for only a few changes, and for short values. */
const SHOWN_MAX = 3
const VALUE_CHARS_MAX = 40

/** @param {any} action @returns {action is MutationAction} */
export const isMutation = (action) =>
  typeof action?.type === 'string' &&
  Array.isArray(action.patch) &&
  action.patch.every(
    (/** @type {any} */ step) => typeof step?.op === 'string' && typeof step.path === 'string',
  )

/**
 * Returns the result of an operator's edit, or `null` for any other call. Only the call's name proves an edit, because
 * a method may build an action of any form from a user's arguments.
 *
 * @param {{method: string | null, action: any}} call
 * @returns {EditResult | null}
 */
export const editOf = ({ method, action }) =>
  method === EDIT && typeof action?.result?.reason === 'string' ? action.result : null

/** Returns the keys of a JSON pointer. @param {string} pointer */
export const keysOf = (pointer) =>
  pointer
    .split('/')
    .slice(1)
    .map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'))

/** Returns the keys of a path in JavaScript notation, such as `.issues["a b"][0]`. @param {string} path */
const keysOfPath = (path) =>
  Array.from(path.matchAll(/\.([^.[]+)|\[("(?:[^"\\]|\\.)*")\]|\[([^\]]*)\]/g), ([, name, quoted, other]) =>
    quoted === undefined ? (name ?? other) : quoted.slice(1, -1),
  )

/** Whether a difference concerns the state that the application sees. @param {PathChange} change */
export const isOfState = ({ path }) => keysOfPath(path)[0] !== SCHEDULE

/** Writes a value briefly. A word needs no quotes, unless it looks like another type. @param {string} text its JSON */
function brief(text) {
  const word = /^"([A-Za-z][\w-]*)"$/.exec(text)?.[1]
  const isPlain = word !== undefined && !['true', 'false', 'null', 'removed', 'reordered'].includes(word)
  return clip(shortIds(isPlain ? word : text), VALUE_CHARS_MAX)
}

/** @param {string[]} keys @param {string} text */
const changeOf = (keys, text) =>
  h(
    'code',
    { class: 'change' },
    h('span', { class: 'muted' }, `${shortIds(keys.join('.')) || 'state'}:`),
    ` ${text}`,
  )

/** @param {PathChange} change */
function differenceOf({ path, before, after }) {
  const now = after === null ? 'removed' : brief(spaced(after))
  const isReplaced = before !== null && after !== null
  return changeOf(keysOfPath(path), isReplaced ? `${brief(spaced(before))} → ${now}` : now)
}

/** A patch lacks the old values. @param {Operation} operation */
function operationOf({ op, path, value }) {
  if (op === 'remove') return changeOf(keysOf(path), 'removed')
  if (op === 'keep') return changeOf(keysOf(path), 'reordered or filtered')
  return changeOf(keysOf(path), `${op === 'replace' ? '→ ' : ''}${brief(oneLine(value))}`)
}

/** The lists of a schedule. */
const LISTS = /** @type {const} */ ([
  { list: 'timers', kind: 'timer' },
  { list: 'effects', kind: 'effect' },
  { list: 'jobs', kind: 'job' },
])

/** Returns the timers, effects and jobs that a patch sets, changes or ends. @param {Operation[]} patch */
export function scheduleChanges(patch) {
  /** @type {Map<string, ScheduleChange>} */
  const changes = new Map()

  /** @param {ScheduleChange['kind']} kind @param {string} id @param {ScheduleChange['fields']} fields */
  const note = (kind, id, fields) => changes.set(`${kind} ${id}`, { kind, id, fields })

  for (const { path, value } of patch) {
    const [first, changedList, id, field, ...deeper] = keysOf(path)
    if (first !== SCHEDULE) continue
    for (const { list, kind } of LISTS) {
      if (changedList !== undefined && changedList !== list) continue
      if (id === undefined) {
        // The operation sets a whole list, or the whole schedule.
        const entries = changedList === undefined ? /** @type {any} */ (value)?.[list] : value
        for (const [key, fields] of Object.entries(entries ?? {})) note(kind, key, fields)
      } else if (field === undefined) {
        note(kind, id, value ?? null)
      } else {
        const known = changes.get(`${kind} ${id}`)?.fields
        // A part of the arguments says too little to show.
        note(kind, id, { ...known, [field]: deeper.length > 0 ? undefined : value })
      }
    }
  }
  return [...changes.values()]
}

/** Whether a patch leaves a room without timers, without effects or without jobs. It does not name them. @param {Operation[]} patch */
export const emptiesSchedule = (patch) =>
  patch.some(({ op, path, value }) => {
    const [first, list, id] = keysOf(path)
    if (first !== SCHEDULE || id !== undefined) return false
    if (list === undefined || list === 'jobs') return op === 'remove'
    return /^(timers|effects)$/.test(list) && oneLine(value) === '{}'
  })

/** Describes a timer, an effect or a job by its call and its time. @param {ScheduleChange} change */
export function scheduled({ kind, fields }) {
  if (fields === null) return 'ended'
  const { mutation, run, args, time, until, done, table, cursor } = fields
  const name = mutation ?? run
  const parts = [
    name !== undefined && callCode({ method: name, args: kind === 'effect' ? [args] : (args ?? null) }, 60),
    table !== undefined && ['in the rooms of ', code(table)],
    typeof cursor === 'string' && ['up to ', code(shortIds(cursor))],
    typeof time === 'number' && `at ${dateTime(time)}`,
    typeof until === 'number' && `until ${dateTime(until)}`,
    done !== undefined && ['and then ', code(done)],
  ].filter(Boolean)
  return parts.length === 0 ? 'changed' : parts.flatMap((part, nth) => [nth > 0 && ' ', part])
}

/** @param {ScheduleChange} change */
function scheduleText({ kind, id, fields }) {
  const isNew = fields?.time !== undefined || fields?.run !== undefined || fields?.table !== undefined
  const verb = fields === null ? 'ends' : isNew ? 'sets' : 'updates'
  return `${verb} the ${kind} ${clip(shortIds(fields?.run ?? id), VALUE_CHARS_MAX)}`
}

/** Whether the line of an action gains from the old values. @param {unknown} action */
export const needsDifferences = (action) =>
  isMutation(action) && action.patch.some(({ op, path }) => op !== 'add' && keysOf(path)[0] !== SCHEDULE)

/**
 * Shows a mutation's action on one line, as in `issues.1.status: todo → done`.
 *
 * @param {MutationAction} action @param {PathChange[]} [differences] those of the states before and after it, if they are known
 * @param {EditResult | null} [edit] the result, if the action is an operator's edit
 */
export function mutationLine(action, differences, edit = null) {
  const { patch, result } = action
  const ofState = differences?.filter(isOfState) ?? []
  const operations = patch.filter(({ path }) => keysOf(path)[0] !== SCHEDULE)
  const all = ofState.length > 0 ? ofState : operations
  const shown = all.slice(0, SHOWN_MAX).map((one) => ('op' in one ? operationOf(one) : differenceOf(one)))
  const parts = [
    ...shown,
    all.length > SHOWN_MAX && h('span', { class: 'muted' }, 'and more'),
    ...scheduleChanges(patch).slice(0, SHOWN_MAX).map(scheduleText),
    emptiesSchedule(patch) && 'ends the last timer, effect or job',
    edit !== null && h('bdi', { class: 'muted' }, `“${clip(edit.reason, 80)}”`),
    edit === null && result !== undefined && ['returns ', json(result, VALUE_CHARS_MAX)],
  ].filter(Boolean)
  if (parts.length === 0) return h('span', { class: 'muted' }, 'no change to the state')
  return parts.flatMap((part, nth) => [nth > 0 && ' · ', part])
}
