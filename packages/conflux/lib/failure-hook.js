'use strict'
// Passes a node's reports to the application's `onFailure`. `failure_hook.rs` keeps the cursor.

const { clearTimeout, setTimeout } = require('node:timers')
const { setTimeout: sleep } = require('node:timers/promises')
const { newContext } = require('./async-context')
const { printError } = require('./error')
const { errorOfReport } = require('./thrown')

/** The time for which `finish` waits. `HOOK_WAIT` in Rust is the same. */
const FINISH_MS = 2000

/** A call of the hook is no longer awaited after this time. */
const CALL_MS_MAX = 30_000

/** The pause after the node has refused an operation, because too many are in progress. */
const RETRY_MS = 100

/**
 * @param {unknown} error
 */
const printHookError = (error) => printError('onFailure failed:', error)

class FailureHook {
  #operator
  #onFailure
  /** @type {Set<Promise<void>>} */
  #calls = new Set()
  /** @type {Promise<void>} */
  #taking = Promise.resolve()

  /**
   * @param {InstanceType<typeof import('./server-context').Operator>} operator
   * @param {(failure: object) => unknown} onFailure
   */
  constructor(operator, onFailure) {
    this.#operator = operator
    this.#onFailure = onFailure
  }

  /** Calls the hook with each report as soon as the node has made it, until the node closes. It never rejects. */
  async follow() {
    for (;;) {
      try {
        await this.#operator.run({ verb: 'awaitReport' })
        await this.#takeAll()
      } catch (/** @type {any} */ error) {
        if (error.code !== 'never_proposed') return
        await sleep(RETRY_MS)
      }
    }
  }

  /** Calls the hook with the remaining reports, and gives its calls a moment to end. It never rejects. */
  async finish() {
    /** @type {NodeJS.Timeout | undefined} */
    let timer
    const late = new Promise((resolve) => {
      timer = setTimeout(resolve, FINISH_MS)
    })
    // A closed node has no more reports.
    const taken = this.#takeAll().catch(() => {})
    await Promise.race([taken.then(() => Promise.all(this.#calls)), late])
    clearTimeout(timer)
    this.#calls.clear()
  }

  /** Takes the reports in their order, even if `follow` and `finish` overlap. */
  #takeAll() {
    const take = async () => {
      for (;;) {
        const report = await this.#operator.run({ verb: 'takeReport' })
        if (report === null) return
        const call = this.#call(report).finally(() => this.#calls.delete(call))
        this.#calls.add(call)
      }
    }
    this.#taking = this.#taking.then(take, take)
    return this.#taking
  }

  /**
   * @param {any} report
   */
  async #call(report) {
    const { id, time_ms: time, node, type, function: name, room, caller } = report
    const failure = { id, time, node, type, function: name, room, caller, error: errorOfReport(report) }
    /** @type {NodeJS.Timeout | undefined} */
    let timer
    // A call that never ends must not stay in memory, or delay every shutdown.
    const abandoned = new Promise((resolve) => {
      timer = setTimeout(resolve, CALL_MS_MAX).unref()
    })
    const run = async () => newContext().runInAsyncScope(this.#onFailure, undefined, failure)
    await Promise.race([run().catch(printHookError), abandoned])
    clearTimeout(timer)
    await this.#operator.run({ verb: 'endReport' }).catch(() => {})
  }
}

module.exports = { FailureHook, printHookError }
