// Performs calls, and records and shows each stage that they pass.

import { request } from './api.js'
import { app, showAction } from './app.js'
import { h, link, muted } from './dom.js'
import { callCode, count, duration, json, oneLine, shortIds } from './values.js'

/** @typedef {{method: string, args: unknown[], room: string | null, caller: string | null, claims: object}} Draft */
/** @typedef {'sent' | 'provisional' | 'committed' | 'rejected' | 'failed' | 'unknown' | 'undecided' | 'forgotten' | 'not performed'} Kind */
/** @typedef {{kind: Kind, text: string, ms?: number, value?: unknown, index?: number}} Stage */

/**
 * @typedef {object} Perform
 * @property {Draft} draft
 * @property {string} id The request id of all tries.
 * @property {string | null} node The node of the first try, in `conflux dev`.
 * @property {string} [firstTry] The cluster's time before the first try, which makes a late retry safe.
 * @property {number} epoch
 * @property {Stage[]} stages
 * @property {boolean} busy
 */

/** @type {Record<Kind, import('./dom.js').Tone>} */
export const TONES = {
  sent: 'plain',
  provisional: 'info',
  committed: 'ok',
  rejected: 'warn',
  failed: 'bad',
  unknown: 'what-if',
  undecided: 'what-if',
  forgotten: 'what-if',
  'not performed': 'bad',
}

/** The errors which guarantee that a try took no effect, besides those with a status of 4xx. */
export const REFUSALS = new Set(['never_proposed', 'closed', 'busy', 'not_ready'])

/** The last performs of this page, newest first. @type {Perform[]} */
export const performs = []

/** @type {Set<() => void>} */
const listeners = new Set()

/** Calls `listener` after each change of a perform. @param {() => void} listener */
export const watchPerforms = (listener) => void listeners.add(listener)

/** @param {Perform} call @param {boolean} busy @param {Stage} [stage] */
function advance(call, busy, stage) {
  call.busy = busy
  if (stage) call.stages.push(stage)
  for (const listener of listeners) listener()
}

/** @param {Perform} call */
export const stageOf = (call) => call.stages[call.stages.length - 1].kind

/** Whether the call may or may not have taken effect. @param {Perform} call */
export const isOpen = (call) => ['unknown', 'undecided'].includes(stageOf(call))

/** @param {string | null} node */
const named = (node) => (node === null ? 'this node' : `node ${node}`)

/** @param {Perform} call */
const bodyOf = ({ draft: { method, args, room, caller, claims }, id }) => ({
  method,
  args,
  room,
  request_id: id,
  ...(caller !== null && { caller, claims }),
})

/** Turns a missing response into an error body, because it proves nothing about the call. @type {typeof request} */
export const send = (path, options) =>
  request(path, options).catch(({ message }) => ({
    status: 0,
    headers: new Headers(),
    body: { error: { code: 'unreachable', message } },
  }))

/** Returns the final stage that a response proves, if any. @param {any} body @returns {Stage | null} */
function decided({ error, index, action, code: status }) {
  if (status === 'not_visible')
    return {
      kind: 'committed',
      text: `The call took effect at index ${count(index)}. This node is still behind.`,
    }
  if (!error && action === null)
    return { kind: 'committed', text: 'The call was accepted, and changed nothing.' }
  if (!error) return { kind: 'committed', text: 'A majority has stored it.', value: action, index }
  if (error.code === 'rejected' || error.code === 'failed' || error.code === 'forgotten')
    return { kind: error.code, text: error.message }
  return null
}

export const newRequestId = () =>
  `devtools-${Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, '0')).join('')}`

/** Performs a call, and resolves after its last stage. @param {Draft} draft @param {string | null} node @param {number} [timeout] in milliseconds */
export async function perform(draft, node, timeout = 5000) {
  const id = newRequestId()
  /** @type {Perform} */
  const call = { draft, id, node, epoch: app.epoch, stages: [], busy: true }
  performs.unshift(call)
  performs.splice(20)
  advance(call, true, { kind: 'sent', text: `To ${named(node)}.` })
  const { time, error } = (await send('/time', { node, timeout })).body
  // Without the time of the first try, a late retry could take effect twice.
  if (error) return advance(call, false, { kind: 'not performed', text: error.message })
  call.firstTry = time

  const start = performance.now()
  const elapsed = () => performance.now() - start
  const { status, body } = await send('/perform', {
    node,
    body: { ...bodyOf(call), proposed: true, timeout_ms: timeout },
    timeout: timeout + 2000,
  })
  let last = body.code === 'proposed' ? null : decided(body)
  if (body.code === 'proposed') {
    const { kind, action, message } = body.prediction
    const text = {
      action: 'The leader decided on',
      nothing: 'The leader decided on no action.',
      rejected: `The leader would reject it: ${message}`,
    }[String(kind)]
    advance(call, true, {
      kind: 'provisional',
      text: text ?? `The call failed on the leader: ${message}`,
      value: action,
      ms: elapsed(),
    })
    for (let pause = 5; !last && elapsed() < timeout; pause = Math.min(2 * pause, 500)) {
      last = decided(
        (await send(`/outcome/${id}`, { node, timeout: Math.max(1, Math.ceil(timeout - elapsed())) })).body,
      )
      if (!last) await new Promise((resolve) => setTimeout(resolve, pause))
    }
  } else if (!last && (REFUSALS.has(body.error.code) || (status >= 400 && status < 500))) {
    last = { kind: 'not performed', text: body.error.message }
  }
  const cause =
    body.error && body.error.code !== 'unknown'
      ? body.error.message
      : `No outcome within ${duration(timeout)}.`
  advance(call, false, {
    ...(last ?? { kind: 'unknown', text: `${cause} It may have taken effect, or still may.` }),
    ms: elapsed(),
  })
}

/** Asks a node for the outcome of an open call. @param {Perform} call @param {string | null} node */
export async function askAgain(call, node) {
  if (call.busy || !isOpen(call)) return
  advance(call, true)
  const { body } = await send(`/outcome/${call.id}`, { node, timeout: 5000 })
  advance(
    call,
    false,
    decided(body) ??
      (body.error.code === 'undecided'
        ? { kind: 'undecided', text: `Asked ${named(node)}: the log does not have this id.` }
        : { kind: 'unknown', text: `Asked ${named(node)}, which cannot tell without a majority.` }),
  )
}

/** Repeats an open call under its request id. An error describes only this try. @param {Perform} call @param {string | null} node */
export async function sendAgain(call, node) {
  if (call.busy || !isOpen(call)) return
  advance(call, true, { kind: 'sent', text: `To ${named(node)}, with the same request id.` })
  const { body } = await send('/perform', {
    node,
    body: { ...bodyOf(call), first_try: call.firstTry, timeout_ms: 5000 },
    timeout: 7000,
  })
  advance(
    call,
    false,
    decided(body) ?? { kind: 'unknown', text: `This try has no outcome either: ${body.error.message}` },
  )
}

/** Shows a call with its room and caller. @param {Draft} draft */
export const draftLine = (draft, length = 200) =>
  h(
    'span',
    { class: 'draft' },
    callCode(draft, length),
    h(
      'span',
      { class: 'muted' },
      draft.room !== null && ` in ${draft.room}`,
      draft.caller !== null && ` as ${shortIds(draft.caller)}`,
    ),
  )

/** Whether the provisional stage already shows this committed action. @param {Perform} call @param {Kind} kind @param {unknown} action */
const isPredicted = ({ stages }, kind, action) =>
  kind === 'committed' && stages.length === 3 && oneLine(stages[1].value) === oneLine(action)

/** Unwraps the action of a room, as the log and dry runs do. @param {Perform} call @param {any} value */
const withoutRoom = ({ draft }, value) =>
  draft.room !== null && value?.room === draft.room
    ? (value.action ?? (value.parts ? { parts: value.parts } : value))
    : value

/** Shows the stages that a call has passed. @param {Perform} call */
export const stageList = (call) =>
  h(
    'ol',
    { class: 'stages' },
    call.stages.map(({ kind, text, ms, value, index }) =>
      h(
        'li',
        { class: TONES[kind] },
        h('strong', null, kind[0].toUpperCase() + kind.slice(1)),
        ' ',
        h(
          'div',
          null,
          text,
          ' ',
          value !== undefined && !isPredicted(call, kind, value) && json(withoutRoom(call, value), 120),
          ' ',
          kind === 'provisional' &&
            (stageOf(call) === kind || isOpen(call)) &&
            muted('It may not be in any log.'),
          index !== undefined &&
            call.epoch === app.epoch &&
            link(`Index ${count(index)}`, () => showAction(index), `show ${index}`),
        ),
        ms !== undefined && h('small', null, duration(ms)),
      ),
    ),
    call.busy && h('li', { class: 'plain is-waiting' }, h('strong', null, 'Waiting…')),
  )
