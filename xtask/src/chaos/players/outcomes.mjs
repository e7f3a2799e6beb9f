// The outcomes of calls that each add one item to the state.
import { fail } from './report.mjs'

export class Outcomes {
  /** @type {Map<string, import('./cluster.mjs').Outcome>} */
  #byItem = new Map()

  /** @param {string} item @param {Promise<import('./cluster.mjs').Outcome>} call */
  async add(item, call) {
    this.#byItem.set(item, await call)
  }

  /** Checks the items of a state that was read after all calls had ended. @param {string[]} items */
  check(items) {
    const found = new Set()
    for (const item of items) {
      if (found.has(item)) fail(`a call took effect twice: ${item}`)
      if ((this.#byItem.get(item) ?? 'refused') === 'refused')
        fail(`a call took effect that was refused or never made: ${item}`)
      found.add(item)
      this.#byItem.set(item, 'kept')
    }
    for (const [item, outcome] of this.#byItem)
      if (outcome === 'kept' && !found.has(item)) fail(`an acknowledged call was lost: ${item}`)
  }
}
