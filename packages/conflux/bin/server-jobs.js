'use strict'
// Runs a job of a server file in a process of its own, where it can exhaust no memory or time of the other server functions.
//
// A job may use any function of the application, so that process loads the server file, too. Both processes get the jobs in the same order.

const { fork } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const vm = require('node:vm')
const { correctDate, dateCorrection } = require('./server-date')

/** The other server functions wait at most this long for work that is tried in their own process. */
const QUICK_MS = 50

/** A job may take this share of the memory of its machine or its container. */
const MEMORY_SHARE = 0.5

/** @typedef {(input: any) => Promise<any>} Job its input and its result are JSON */
/** @typedef {{ memoryMb: number, ms: number, signal: AbortSignal }} Limits */

const CALL = new vm.Script('work()')

class Jobs {
  /** @type {Job[]} */
  #jobs = []
  #entry
  #context = vm.createContext({})

  /** @param {string} entry the server file */
  constructor(entry) {
    this.#entry = entry
  }

  /** Returns the result of synchronous work, or `undefined` if it takes too long. It is then interrupted anywhere. @template T @param {() => T} work @returns {T | undefined} */
  ifQuick(work) {
    try {
      return CALL.runInContext(Object.assign(this.#context, { work }), { timeout: QUICK_MS })
    } catch (/** @type {any} */ error) {
      if (error?.code === 'ERR_SCRIPT_EXECUTION_TIMEOUT') return undefined
      throw error
    } finally {
      delete this.#context.work
    }
  }

  /** Registers a job while the server file loads. Returns the function that runs it in a new process. @param {Job} job */
  add(job) {
    const nth = this.#jobs.push(job) - 1
    return (/** @type {unknown} */ input, /** @type {Limits} */ limits) =>
      this.#runInProcess({ nth, input, correctionMs: dateCorrection() }, limits)
  }

  /** @param {object} request @param {Limits} limits @returns {Promise<any>} */
  #runInProcess(request, { memoryMb, ms, signal }) {
    const totalBytes = Math.min(os.totalmem(), process.constrainedMemory() || Infinity)
    const megabytes = Math.min(memoryMb, Math.floor((MEMORY_SHARE * totalBytes) / 2 ** 20))
    const child = fork(require.resolve('./server'), ['job', this.#entry, String(megabytes)], {
      execArgv: [`--max-old-space-size=${megabytes}`, '--enable-source-maps'],
      env: { ...process.env, CONFLUX_JOB: '1' },
      killSignal: 'SIGKILL',
      signal,
    })
    /** @type {NodeJS.Timeout} */
    let timer
    return new Promise((resolve, reject) => {
      const fail = (/** @type {string} */ why) => reject(new Error(why))
      timer = setTimeout(fail, ms, `its process has taken more than ${Math.round(ms / 1000)} s`)
      child.on('error', reject)
      // The application may send messages, too.
      child.on('message', (/** @type {any} */ message) => {
        if (message?.job === 'ready') child.send(request)
        if (message?.job === 'done') resolve(message.result)
        if (message?.job === 'failed') fail(message.error)
      })
      child.on('close', (code, killer) => {
        if (killer !== null)
          fail(`its process was ended by ${killer}, as if it needs more than ${megabytes} MB`)
        fail(
          `its process has ended with the status ${code}, and the node's log has the reason. That process loads the server file ` +
            'again, so skip work such as listening on a port if CONFLUX_JOB is set',
        )
      })
    }).finally(() => {
      clearTimeout(timer)
      child.kill('SIGKILL')
    })
  }

  /** Runs the one job of this process, once the server file has loaded. */
  async serve() {
    os.setPriority(Math.max(os.getPriority(), os.constants.priority.PRIORITY_BELOW_NORMAL))
    // If Linux runs out of memory, it then ends this process, and not the node. Other systems lack the file.
    fs.writeFile('/proc/self/oom_score_adj', '1000', () => process.send?.({ job: 'ready' }))
    const [{ nth, input, correctionMs }] = await once(process, 'message')
    correctDate(correctionMs)
    try {
      process.send?.({ job: 'done', result: await this.#jobs[nth](input) })
    } catch (/** @type {any} */ error) {
      process.send?.({ job: 'failed', error: String(error?.message ?? error) })
    }
  }
}

/** Resolves with the jobs that a server file registers while `load` imports it, and with its exports. @template T @param {string} entry @param {() => Promise<T>} load */
async function withJobs(entry, load) {
  const jobs = new Jobs(entry)
  const key = Symbol.for('conflux.jobs')
  Reflect.set(globalThis, key, jobs)
  return { jobs, module: await load().finally(() => Reflect.deleteProperty(globalThis, key)) }
}

module.exports = { Jobs, withJobs }
