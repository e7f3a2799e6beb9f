// Applies the predictions of a call to a view's value.
import { messageOf } from '../connection.js'
import { settled } from '../values.js'
import { ConfluxError } from './conflux-error.js'

/** @typedef {import('./view.js').View} View */

/** @typedef {Record<string, ((value: any, args: any[]) => any) | undefined>} Predict */

/** @typedef {Map<string | undefined, Predict>} Predictions by room */

/**
 * @typedef {object} Predicting
 * @property {Predictions | null} predict
 * @property {WeakMap<View, { before: any, after: any } | null> | null} runs the last run of `predict` for each view; `null` if it threw
 */

/** Returns a call's prediction for a view, unless it has none or that has failed. @param {Predicting} call @param {View} view */
export function predictionFor({ predict, runs }, view) {
  const byView = predict?.get(view.room)
  if (byView === undefined || !Object.hasOwn(byView, view.name) || runs?.get(view) === null) return undefined
  return byView[view.name]
}

/**
 * Returns a view's value after a call, or the same value if the prediction fails.
 *
 * @param {Predicting} call @param {View} view @param {any} before @param {(error: unknown) => void} report
 */
export function predicted(call, view, before, report) {
  const run = predictionFor(call, view)
  if (run === undefined) return before
  const runs = (call.runs ??= new WeakMap())
  const last = runs.get(view)
  if (last && last.before === before) return last.after
  try {
    const after = settled(run(before, view.args), before, 'value')
    runs.set(view, { before, after })
    return after
  } catch (cause) {
    runs.set(view, null)
    const message = `the prediction for the view ${view.name} failed: ${messageOf(cause)}`
    report(new ConfluxError(message, 'invalid', { cause }))
    return before
  }
}
