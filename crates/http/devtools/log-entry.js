// Shows the parts of a logged call.

import { badge, h } from './dom.js'
import { callCode, clip, json, shortIds } from './values.js'

/** @typedef {import('./app.js').Call} Call */

/** Whether the call created the state at its index. @param {Call} call */
export const advances = (call) => call.outcome === 'action' || call.outcome === 'upgrade'

/** @param {Call} call */
export const callerOf = (call) => call.caller ?? call.source ?? ''

/** @param {Call} call */
export const signature = (call) => (call.method === null ? h('span', { class: 'muted' }, call.outcome === 'upgrade' ? 'new code' : 'not recorded') : callCode(call, 120))

/** @type {Record<string, [string, import('./dom.js').Tone]>} */
const OUTCOMES = { action: ['committed', 'ok'], nothing: ['no action', 'plain'], rejected: ['rejected', 'warn'], failed: ['failed', 'bad'], upgrade: ['upgrade', 'info'] }

/** @param {Call} call */
export const outcomeBadge = (call) => badge(...(OUTCOMES[call.outcome] ?? [call.outcome]))

/** Shows the action with its type first, or the reason that there is none. @param {Call} call */
export function result(call) {
  if (call.outcome !== 'action') return [outcomeBadge(call), ' ', clip(shortIds(call.reason ?? ''), 200)]
  const { type, ...rest } = /** @type {any} */ (call.action ?? {})
  if (typeof type !== 'string') return json(call.action, 120)
  return [h('code', { class: 'type' }, clip(type, 60)), ' ', Object.keys(rest).length > 0 && json(rest, 120)]
}
