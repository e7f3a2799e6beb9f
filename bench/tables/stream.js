/** Sends calls in groups, or edits at a fixed rate, and measures when the readers of the edits see them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../launcher/processes.js'

let edits = 0

/** Returns a title that no earlier edit has had. */
export const nextTitle = () => `edit ${(edits += 1)}`

/** Calls `step` for each number below `count`, 50 at a time. @param {number} count @param {(nth: number) => Promise<unknown>} step */
export async function inGroups(count, step) {
  for (let start = 0; start < count; start += 50)
    await Promise.all(Array.from({ length: Math.min(50, count - start) }, (_, nth) => step(start + nth)))
}

export class EditStream {
  /** The time at which each edit was due that its reader has not seen yet, by its title. @type {Map<string, number>} */
  #unseen = new Map()
  /** @type {number[]} */
  #latencies = []

  /** Notes the rows that a reader has got. */
  see = (/** @type {{ title: string }[]} */ rows) => {
    for (const { title } of rows) {
      const due = this.#unseen.get(title)
      if (due !== undefined) this.#latencies.push(performance.now() - due)
      this.#unseen.delete(title)
    }
  }

  /**
   * Returns the latency of each edit in milliseconds. A late start counts, so a slow subject cannot slow the stream down.
   *
   * @param {{ count: number, perSecond: number }} load
   * @param {(nth: number, title: string) => Promise<unknown>} edit must change another row for each `nth`
   */
  async run({ count, perSecond }, edit) {
    this.#latencies = []
    const begun = performance.now()
    const calls = []
    for (let nth = 0; nth < count; nth++) {
      const due = begun + (nth * 1000) / perSecond
      if (due > performance.now()) await sleep(due - performance.now())
      const title = nextTitle()
      // A timer may fire early.
      this.#unseen.set(title, Math.min(due, performance.now()))
      calls.push(edit(nth, title))
    }
    await Promise.all(calls)
    await until('the last edits', () => this.#unseen.size === 0)
    return this.#latencies
  }
}
