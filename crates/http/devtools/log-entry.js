// Shows the parts of a logged call.

import { badge, code, h } from './dom.js'
import { editOf, isMutation, mutationLine } from './mutation.js'
import { callCode, clip, json, shortIds } from './values.js'

/** @typedef {import('./app.js').Call} Call */

/** Whether the call created the state at its index. @param {Call} call */
export const advances = (call) => call.outcome === 'action' || call.outcome === 'upgrade'

/** @param {Call} call */
export const callerOf = (call) => call.caller ?? call.source ?? ''

/** The leader's calls for timers, effects and jobs, with the text that stands before the mutation that they run. */
const SCHEDULED_CALLS = new Map([
  ['(timer)', 'timer'],
  ['(outcome)', 'effect done'],
  ['(attempt)', 'effect progress'],
  ['(step)', 'job step'],
  ['(finish)', 'job done'],
])

/** @param {Call} call */
function request(call) {
  // An action names its mutation even if the call was not recorded.
  const mutation = isMutation(call.action) ? call.action.type : null
  const cause = SCHEDULED_CALLS.get(call.method ?? '')
  if (mutation !== null && cause !== undefined)
    return [
      h('span', { class: 'muted' }, `${cause} `),
      mutation !== call.method && code(h('strong', null, mutation)),
    ]
  if (call.method !== null) return callCode(call, 120)
  if (mutation !== null) return callCode({ method: mutation, args: null })
  return h('span', { class: 'muted' }, call.outcome === 'upgrade' ? 'new code' : 'not recorded')
}

/** @param {Call} call */
export const signature = (call) => [
  call.from !== undefined && h('span', { class: 'muted' }, `from ${shortIds(call.from)} `),
  request(call),
]

/** @type {Record<string, [string, import('./dom.js').Tone]>} */
const OUTCOMES = {
  action: ['committed', 'ok'],
  nothing: ['no action', 'plain'],
  rejected: ['rejected', 'warn'],
  failed: ['failed', 'bad'],
  upgrade: ['upgrade', 'info'],
}

/** @param {Call} call */
export const outcomeBadge = (call) => badge(...(OUTCOMES[call.outcome] ?? [call.outcome]))

/**
 * Shows what the action has done, or the reason that there is none.
 *
 * @param {Call} call @param {import('./values.js').PathChange[]} [differences] those in the room of the call, if they are known
 */
export function result(call, differences) {
  if (call.outcome !== 'action') return [outcomeBadge(call), ' ', clip(shortIds(call.reason ?? ''), 200)]
  const edit = editOf(call)
  if (edit !== null && isMutation(call.action)) return mutationLine(call.action, differences, edit)
  // The log of one room has that room's part in `action`.
  if (call.parts === undefined || call.from !== undefined) return actionLine(call.action, differences)
  return call.parts.flatMap(({ room, action }, nth) => [
    nth > 0 && ' · ',
    room !== call.room && h('span', { class: 'muted' }, `${shortIds(room)} `),
    h('span', {}, actionLine(action, room === call.room ? differences : undefined)),
  ])
}

/** Returns the action in the room of the call. @param {Call} call @returns {unknown} */
export const ownAction = (call) =>
  call.parts === undefined || call.from !== undefined
    ? call.action
    : call.parts.find(({ room }) => room === call.room)?.action

/** @param {any} action @param {import('./values.js').PathChange[]} [differences] */
function actionLine(action, differences) {
  if (isMutation(action)) return mutationLine(action, differences)
  const { type, ...rest } = action ?? {}
  if (typeof type !== 'string') return json(action, 120)
  return [h('code', { class: 'type' }, clip(type, 60)), ' ', Object.keys(rest).length > 0 && json(rest, 120)]
}
