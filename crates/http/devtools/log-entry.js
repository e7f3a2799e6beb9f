// Shows the parts of a logged call.

import { badge, h } from './dom.js'
import { callCode, clip, json, shortIds } from './values.js'

/** @typedef {import('./app.js').Call} Call */

/** Whether the call created the state at its index. @param {Call} call */
export const advances = (call) => call.outcome === 'action' || call.outcome === 'upgrade'

/** @param {Call} call */
export const callerOf = (call) => call.caller ?? call.source ?? ''

/** @param {Call} call */
const request = (call) =>
  call.method === null
    ? h('span', { class: 'muted' }, call.outcome === 'upgrade' ? 'new code' : 'not recorded')
    : callCode(call, 120)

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

/** Shows the action with its type first, or the reason that there is none. @param {Call} call */
export function result(call) {
  if (call.outcome !== 'action') return [outcomeBadge(call), ' ', clip(shortIds(call.reason ?? ''), 200)]
  if (call.parts === undefined) return actionLine(call.action)
  // The log of one room has that room's part in `action`.
  if (call.from !== undefined) return actionLine(call.action)
  return call.parts.flatMap(({ room, action }, nth) => [
    nth > 0 && ' · ',
    room !== call.room && h('span', { class: 'muted' }, `${shortIds(room)} `),
    h('span', {}, actionLine(action)),
  ])
}

/** @param {any} action */
function actionLine(action) {
  const { type, ...rest } = action ?? {}
  if (typeof type !== 'string') return json(action, 120)
  return [h('code', { class: 'type' }, clip(type, 60)), ' ', Object.keys(rest).length > 0 && json(rest, 120)]
}
