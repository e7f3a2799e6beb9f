// Shows the parts of a logged call.

import { badge, clip, h, json, jsonText, oneLine } from './dom.js'

/** @typedef {import('./app.js').Call} Call */

/** Whether the call created the state at its index. @param {Call} call */
export const advances = (call) => call.outcome === 'action' || call.outcome === 'upgrade'

/** @param {Call} call */
export const callerOf = (call) => call.caller ?? call.source ?? ''

/** Shows the method with its arguments. @param {Call} call */
export function signature(call) {
  if (call.method === null) return h('span', { class: 'muted' }, call.outcome === 'upgrade' ? 'new code' : 'not recorded')
  const args = call.args ? jsonText(clip(oneLine(call.args).slice(1, -1), 120)) : '…'
  return h('code', null, h('strong', null, call.method), '(', args, ')')
}

/** @type {Record<string, [string, import('./dom.js').Tone]>} */
const OUTCOMES = { action: ['committed', 'ok'], nothing: ['no action', 'plain'], rejected: ['rejected', 'warn'], failed: ['failed', 'bad'], upgrade: ['upgrade', 'info'] }

/** @param {Call} call */
export const outcomeBadge = (call) => badge(...(OUTCOMES[call.outcome] ?? [call.outcome]))

/** Shows the action with its type first, or the reason that there is none. @param {Call} call */
export function result(call) {
  if (call.outcome !== 'action') return [outcomeBadge(call), ' ', clip(call.reason ?? '', 200)]
  const { type, ...rest } = /** @type {any} */ (call.action ?? {})
  if (typeof type !== 'string') return json(call.action, 120)
  return [h('code', { class: 'type' }, clip(type, 60)), ' ', Object.keys(rest).length > 0 && json(rest, 120)]
}
