// Finds calls for the tour in an unknown container. It only makes dry runs.

import { get, post } from './api.js'
import { app, hasRooms } from './app.js'
import { performs } from './performs.js'

/** @typedef {import('./performs.js').Draft} Draft */

/** The tour must not choose a method with such a name on its own. */
const DESTRUCTIVE = /clear|reset|delete|remove|drop|wipe|purge|destroy/i

const DRY_RUNS_MAX = 120

/** Whether a change looks like the result of a wrong argument, such as `0 + "text"`. @param {import('./values.js').PathChange} change */
const isGarbled = ({ before, after }) =>
  after !== null &&
  ((/^-?\d/.test(before ?? '') && !/^-?\d/.test(after)) || /undefined|NaN|\[object Object]/.test(after))

/**
 * Returns a call that the container would accept now, or one that it would reject. Prefers one that changes the state, then earlier calls.
 *
 * @param {'action' | 'rejected'} wanted @param {string | null} node @returns {Promise<Draft | null>}
 */
export async function guess(wanted, node) {
  /** @type {[{methods: string[]}, {calls: import('./app.js').Call[], history: import('./app.js').Reach}]} */
  const [{ methods }, { calls, history }] = await Promise.all([
    get('/methods', { node }),
    get('/inspect/log', { node, query: { limit: 30 } }),
  ])
  const logged = calls
    .toReversed()
    .flatMap(({ method, args, room, caller, claims, source }) =>
      method !== null && args !== null && source !== 'leader'
        ? [{ method, args, room, caller, claims: claims ?? {} }]
        : [],
    )
  const number = history.last + 1
  const text = `tour ${number}`
  const known = [...performs.map((call) => call.draft), ...logged].filter(
    ({ method }) => methods.includes(method) && !DESTRUCTIVE.test(method),
  )
  // A container may reject a repetition, but accept the same call with another text.
  const varied = known.map((draft) => ({
    ...draft,
    args: draft.args.map((value) => (typeof value === 'string' && value.startsWith('tour ') ? text : value)),
  }))
  const renamed = known.map((draft) => ({
    ...draft,
    args: draft.args.map((value) => (typeof value === 'string' ? text : value)),
  }))
  const shapes =
    wanted === 'action'
      ? [[text], [1], [], [text, 1], [text, text], [1, 1], [{ id: number, name: text, title: text, text }]]
      : [[''], [], [-1], [null], ['x'.repeat(1000)]]
  const room = hasRooms() ? (app.room ?? 'tour') : null
  const guessed = [null, 'tourist'].flatMap((caller) =>
    shapes.flatMap((args) =>
      methods
        .filter((method) => !DESTRUCTIVE.test(method))
        .map((method) => ({ method, args, room, caller, claims: {} })),
    ),
  )
  const all = wanted === 'action' ? [...varied, ...renamed, ...guessed] : [...known, ...guessed]
  const drafts = Array.from(new Map(all.map((draft) => [JSON.stringify(draft), draft])).values()).slice(
    0,
    DRY_RUNS_MAX,
  )

  // A fixed index spares each dry run a round trip to the majority.
  /** @param {Draft} draft */
  const run = ({ room: name, ...call }) =>
    post('/inspect/dry-run', { ...call, at: { index: history.last, room: name } }, { node }).catch(() => null)
  let fallback = null
  for (const draft of drafts) {
    const answer = await run(draft)
    if (answer?.outcome !== wanted || answer.differences.some(isGarbled)) continue
    if (wanted === 'action' && answer.differences.length === 0) {
      fallback ??= draft
      continue
    }
    const bare = { ...draft, args: [] }
    const ignoresArguments =
      wanted === 'action' && JSON.stringify((await run(bare))?.action) === JSON.stringify(answer.action)
    return ignoresArguments ? bare : draft
  }
  return fallback
}
