// Applies the predictions of an outbox's calls, of which there may be thousands.
import { predicted, predictionFor } from '../users/predictions.js'
import { settled } from '../values.js'

/** @typedef {import('../users/view.js').View} View */
/** @typedef {import('../users/predictions.js').Predicting} Predicting */

export class Replays {
  #report
  /** The last result for each view, with its inputs. @type {WeakMap<View, { base: any, calls: Predicting[], value: any }>} */
  #last = new WeakMap()

  /** @param {(error: unknown) => void} report */
  constructor(report) {
    this.#report = report
  }

  /** Returns a view's value after some calls. @param {View} view @param {any} base the value before them @param {Predicting[]} all */
  valueOf(view, base, all) {
    const calls = all.filter((call) => predictionFor(call, view) !== undefined)
    const last = this.#last.get(view)
    const continues = last?.base === base && last?.calls.every((call, position) => call === calls[position])
    const before = last && continues ? last.value : base
    const value = this.#after(view, before, calls.slice(last && continues ? last.calls.length : 0))
    this.#last.set(view, { base, calls, value })
    return value
  }

  /** @param {View} view @param {any} before @param {Predicting[]} calls */
  #after(view, before, calls) {
    try {
      // Checking and keeping every value in between would take far longer than the predictions.
      let value = before
      for (const call of calls) value = predictionFor(call, view)?.(value, view.args)
      return settled(value, before, 'value')
    } catch {
      // This finds the prediction that fails, reports it, and leaves it out from now on.
      return calls.reduce((value, call) => predicted(call, view, value, this.#report), before)
    }
  }
}
