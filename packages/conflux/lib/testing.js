'use strict'
// `conflux/testing`: one real node, without ports or files, whose clock and effects a test controls.
// `launcher.js` has the functions for real processes.

const { clearTimeout, setTimeout } = require('node:timers')
const { fileURLToPath } = require('node:url')
const { hasMutations } = require('../cjs/exports')
const { AccessTable } = require('./access')
const { progressQueues } = require('./effects')
const { checkNames, failure, wrong } = require('./error')
const { FailureHook } = require('./failure-hook')
const { eventually, filesWith, freePort, launch, until } = require('./launcher')
const { checkedServer } = require('./server')
const { checkedArguments, userOf } = require('./server-context')
const { checkedResponse } = require('./server-response')
const { firstRoomsOf } = require('./test-rooms')
const { openScript } = require('./test-script')

/** @typedef {import('./server-context').User} User */
/** @typedef {{ time: number, seed: number, effectFunction: (kind: string) => import('./effects').EffectFunction }} Settings */
/** @typedef {{ runningEffects: number, nextMs: number | null, rooms: string[] | null, violation: string | null, failure: string | null, thrown: string | null, jobs: ReportedJob[] }} Report as `Settled` in Rust */
/** @typedef {{ room: string, isOpen: boolean, progress: Omit<Job, 'room'> }} ReportedJob */
/** @typedef {import('../types/testing').Job} Job */
/** @typedef {{ operator: InstanceType<typeof import('./server-context').Operator>, advanceClock: (ms: number) => Promise<Report>, close: () => Promise<void> }} TestNode */

/** The default start of the clock: 2030-01-01 at 00:00 UTC. */
const START = Date.UTC(2030, 0, 1)

/** A node waits for some of these times before it founds its cluster. */
const TIMING = { heartbeatInterval: 10, electionTimeout: { min: 40, max: 80 } }

/** The time limit of an attempt whose kind has none in `effectTimeouts`. */
const ATTEMPT_MS = 30_000

let started = 0

/** Runs an application, and resolves with the handle of its operator. @param {any} app @param {any} [options] see `Options` in testing.d.ts */
function start(app, options = {}) {
  return new Test().open(app, options)
}

/** The deadline of a call under a debugger, where it may wait at a breakpoint. A node allows no longer one. */
const BREAKPOINT_MS = 15 * 60_000

/** Opens a node in this process, for a container that runs inside Node. @param {any} app @param {Settings} settings @returns {Promise<TestNode>} */
async function openInNode(app, settings) {
  const { meantOption } = require('./misnamed')
  const { ConfluxNode } = require('./node')
  const { OF_CONTAINER } = require('./options')
  const isContainer = app?.methods !== undefined || app?.rooms !== undefined || hasMutations(app)
  const source = isContainer ? app : (app?.default ?? {})
  // A module may export helpers, too. A misspelt export is passed on, so that the node refuses it.
  const misnamed = Object.keys(source).filter((name) =>
    OF_CONTAINER.includes(meantOption(name, source, OF_CONTAINER) ?? ''),
  )
  const container = Object.fromEntries(
    [...OF_CONTAINER, ...misnamed].filter((name) => name in source).map((name) => [name, source[name]]),
  )
  const channel = {
    name: 'memory',
    channelName: `conflux/testing ${process.pid} ${started++} ${Math.random()}`,
  }
  const isDebugged = process.features.inspector && require('node:inspector').url() !== undefined
  const timing = isDebugged ? { ...TIMING, timeout: BREAKPOINT_MS } : TIMING
  const node = new ConfluxNode(
    { ...container, id: 'test', clusterSize: 1, channel, check: true, ...timing },
    settings,
  )
  await node.ready()
  return /** @type {TestNode} */ (node)
}

/** @param {ReportedJob} job @returns {Job} */
function jobOf({
  room,
  progress: { id, table, conditions, mutation, rooms, rejected, aside, failure: why },
}) {
  return { id, room, table, conditions, mutation, rooms, rejected, aside, failure: why }
}

/** Describes the failures of jobs that an earlier report did not have. @param {ReportedJob[]} jobs @param {ReportedJob[]} earlier */
function newFailuresOf(jobs, earlier) {
  const known = new Map(earlier.map(({ progress }) => [progress.id, progress.failure]))
  return jobs
    .map(jobOf)
    .filter((job) => job.failure !== null && job.failure !== known.get(job.id))
    .map((job) => `the job of ${job.mutation}, which ${job.room} has started, is delayed: ${job.failure}`)
}

class Test {
  #node = /** @type {TestNode} */ (/** @type {unknown} */ (undefined))
  /** @type {import('./server').Server | undefined} */
  #server
  /** @type {InstanceType<typeof FailureHook> | undefined} */
  #failureHook
  #now = 0
  /** The number of jobs that the test has started itself. */
  #jobCount = 0
  /** The attempts that wait for the test. @type {Set<{ kind: string }>} */
  #held = new Set()
  /** The attempts that server functions are running. @type {Set<Promise<unknown>>} */
  #running = new Set()
  /** The test's last call. @type {Promise<unknown>} */
  #lastCall = Promise.resolve()
  /** The node's last report. @type {Report | undefined} */
  #report
  /** @type {{ room: string | null, name: string, value: unknown }[]} */
  #published = []
  /** @type {InstanceType<typeof AccessTable> | undefined} */
  #access

  /** @param {any} app @param {any} options */
  async open(app, options) {
    checkNames('start', options, ['time', 'seed', 'server', 'access', 'rooms'])
    const { time = START, seed = 1, server, access = false, rooms = {} } = options
    if (typeof access !== 'boolean') wrong('access', `must be true or false, not ${String(access)}`)
    this.#now = new Date(time).getTime()
    if (!(this.#now >= 0)) wrong('time', `must be a date from 1970 on, not ${String(time)}`)
    if (!(Number.isSafeInteger(seed) && seed >= 0))
      wrong('seed', `must be a whole number, not ${String(seed)}`)
    const firstRooms = firstRoomsOf(rooms, this.#now)
    this.#server = server === undefined ? undefined : checkedServer(server)
    const effectFunction =
      (/** @type {string} */ kind) => (/** @type {any} */ args, /** @type {any} */ context) =>
        this.#attempt(kind, args, context)
    const settings = { time: this.#now, seed, effectFunction }
    const file = typeof app === 'string' ? app : typeof app?.href === 'string' ? app.href : undefined
    const node = (this.#node = await (file === undefined
      ? openInNode(app, settings)
      : openScript(file.startsWith('file:') ? fileURLToPath(file) : file, settings)))
    const onFailure = this.#server?.onFailure
    if (onFailure !== undefined) this.#failureHook = new FailureHook(node.operator, onFailure)
    if (access) this.#access = new AccessTable(node.operator)
    node.operator.onPublish = (room, name, value) => this.#published.push({ room, name, value })
    await this.#begin(firstRooms).catch((error) => node.close().then(() => Promise.reject(error)))
    return {
      ...this.#operatorIn(undefined),
      now: () => this.#now,
      advance: (/** @type {number} */ ms) => this.#advance(ms),
      effects: (/** @type {string | undefined} */ kind) =>
        [...this.#held].filter((held) => kind === undefined || held.kind === kind),
      jobs: () => (this.#report?.jobs ?? []).filter(({ isOpen }) => isOpen).map(jobOf),
      rooms: () => this.#rooms(),
      access: (accessOptions = {}) => this.#accessText(accessOptions),
      close: () => node.close(),
      [Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]: () => node.close(),
    }
  }

  /** @param {unknown[]} firstRooms */
  async #begin(firstRooms) {
    await this.#settle(0)
    if (firstRooms.length === 0) return
    const findings = await this.#node.operator.run({ verb: 'firstRooms', name: 'start', args: firstRooms })
    for (const finding of findings)
      console.warn('conflux: a deploy of this code to these rooms would need --force: %s', finding)
    await this.#settle(0)
  }

  #rooms() {
    if (!this.#report?.rooms) throw failure('invalid', 'the container has no rooms: export rooms = true')
    return [...this.#report.rooms]
  }

  /** @param {{ open?: string[] }} options */
  async #accessText(options) {
    if (this.#access === undefined)
      throw failure('invalid', 'the test has recorded no access: write start(app, { access: true })')
    return this.#access.text(this.#report?.rooms ?? null, options)
  }

  /** Calls a server function. It does real work, so its time limit is real, too. @param {string} kind @param {any} args @param {any} context */
  #runOnServer(kind, args, context) {
    const { effects, effectTimeouts } = /** @type {import('./server').Server} */ (this.#server)
    const controller = new AbortController()
    const ms = Object.hasOwn(effectTimeouts, kind) ? effectTimeouts[kind] : ATTEMPT_MS
    const timer = setTimeout(() => controller.abort(new Error(`no answer within ${ms} ms`)), ms).unref()
    context.signal.addEventListener('abort', () => controller.abort(context.signal.reason))
    const running = new Promise((resolve, reject) => {
      controller.signal.addEventListener('abort', () => reject(controller.signal.reason))
      Promise.resolve()
        .then(() => effects[kind](args, { ...context, signal: controller.signal }))
        .then(resolve, reject)
    }).finally(() => {
      clearTimeout(timer)
      this.#running.delete(running)
    })
    this.#running.add(running)
    if (context.attempt === 1)
      running.catch(
        (error) =>
          context.signal.aborted ||
          console.error(`conflux: the first attempt of the effect ${kind} failed:`, error),
      )
    return running
  }

  /** @param {string} kind @param {any} args @param {any} context */
  #attempt(kind, args, context) {
    if (this.#server !== undefined && Object.hasOwn(this.#server.effects, kind))
      return this.#runOnServer(kind, args, context)
    return new Promise((resolve, reject) => {
      const hasEnded = () =>
        failure('invalid', `this attempt of ${kind} has ended already: take the current one from effects()`)
      const end = async (/** @type {() => void} */ finish) => {
        if (!this.#held.delete(held)) throw hasEnded()
        finish()
        await this.#settle(0)
      }
      const { id, key, room, attempt, signal, progress } = context
      const held = {
        kind,
        args,
        id,
        key,
        room,
        attempt,
        progress: async (/** @type {unknown[]} */ ...parts) => {
          if (!this.#held.has(held)) throw hasEnded()
          for (const part of parts) progress(part)
          await progressQueues.get(progress)?.flush()
          await this.#settle(0)
        },
        answer: (/** @type {unknown} */ result) => end(() => resolve(result)),
        fail: (/** @type {string} */ message) =>
          end(() => reject(Object.assign(new Error(message), { permanent: true }))),
        retry: (message = 'the test failed this attempt') => end(() => reject(new Error(message))),
      }
      this.#held.add(held)
      signal.addEventListener('abort', () => {
        this.#held.delete(held)
        reject(signal.reason)
      })
    })
  }

  /** Moves the clock, and waits until only the test can cause more. Resolves with the time until more is due. @param {number} ms */
  async #settle(ms) {
    this.#now += ms
    for (let step = ms; ; step = 0) {
      const report = await this.#node.advanceClock(step)
      this.#access?.noteChange()
      await this.#failureHook?.finish()
      this.#check(report)
      if (this.#running.size > 0) await Promise.allSettled(this.#running)
      else if (report.runningEffects === this.#held.size) return report.nextMs ?? Infinity
      // An attempt is on its way between Rust and JavaScript.
      else
        await new Promise((resolve) => {
          setTimeout(resolve, 1)
        })
    }
  }

  /** Throws the problems that are new in a report. @param {Report} report */
  #check(report) {
    const before = this.#report
    const { violation, failure: failing, thrown } = report
    this.#report = report
    const problems =
      violation !== null && violation !== before?.violation
        ? [`the state violates the invariant: ${violation}`]
        : []
    if (failing !== null && failing !== before?.failure) problems.push(failing)
    problems.push(...newFailuresOf(report.jobs, before?.jobs ?? []))
    if (thrown !== null) problems.push(thrown)
    if (problems.length > 0) throw failure('failed', problems.join('\n'))
  }

  /** Stops at each timer on the way, so that it sees its own time. @param {number} ms */
  async #advance(ms) {
    if (!(Number.isSafeInteger(ms) && ms >= 0))
      wrong('advance', `takes a whole number of milliseconds, not ${String(ms)}`)
    const end = this.#now + ms
    for (let next = await this.#settle(0); this.#now < end;)
      next = await this.#settle(Math.min(end - this.#now, Math.ceil(next)))
  }

  /**
   * Runs `act`. If that fails, `onFailure` gets the report before the test gets the error.
   *
   * @param {() => unknown} act
   */
  async #reported(act) {
    try {
      return await act()
    } catch (error) {
      await this.#failureHook?.finish()
      throw error
    }
  }

  /** Returns a function that also waits for the consequences of `act`. @param {(...args: any[]) => unknown} act */
  #settled(act) {
    return async (/** @type {any[]} */ ...args) => {
      const result = await this.#reported(() => act(...args))
      await this.#settle(0)
      return result
    }
  }

  /** Runs calls in the order in which the test makes them, so that a test repeats exactly. @param {(...args: any[]) => Promise<unknown>} perform */
  #performer(perform) {
    return this.#settled(
      (...args) => (this.#lastCall = this.#lastCall.catch(() => {}).then(() => perform(...args))),
    )
  }

  /** Returns the function `each` of a handle. @param {string | undefined} room */
  #jobStarter(room) {
    const startJob = this.#performer((job) =>
      this.#node.operator.run({ verb: 'each', room, args: checkedArguments('each', [job]) }),
    )
    return async (
      /** @type {string} */ table,
      /** @type {Record<string, unknown>} */ conditions,
      /** @type {string} */ mutation,
      /** @type {unknown} */ args = [],
    ) => {
      // JSON would drop an undefined value, and the job would reach more rooms.
      if (conditions === undefined || Object.values(conditions ?? {}).includes(undefined))
        wrong(
          'each',
          'got undefined in its conditions: pass an object whose values are defined, or {} for all rows',
        )
      const requestId = `conflux/testing job ${this.#jobCount++}`
      const id = await startJob({ room, table, conditions, mutation, args, request_id: requestId })
      const job = this.#report?.jobs.find(({ progress }) => progress.id === id)
      if (job === undefined)
        throw failure('forgotten', `the job of ${mutation} has ended, but too many others have ended since`)
      return jobOf(job)
    }
  }

  /** Returns the function `fetch` of a handle. @param {User | null} user */
  #fetcher(user) {
    return this.#settled(async (/** @type {string} */ path, /** @type {RequestInit | undefined} */ init) => {
      const server = this.#server
      const request = new Request(new URL(path, 'http://localhost'), init)
      if (server?.fetch === undefined)
        throw failure(
          'invalid',
          'there is no function "fetch": pass the server functions, as in start(app, { server })',
        )
      const isServed = Object.keys(server.routes).some((prefix) =>
        new URL(request.url).pathname.startsWith(prefix),
      )
      if (!isServed) return new Response('no such path', { status: 404 })
      return checkedResponse(await server.fetch(request, this.#node.operator.contextOf(user, '127.0.0.1')))
    })
  }

  /** @param {string | undefined} room @returns {object} */
  #operatorIn(room) {
    /** @type {any} */
    const root = this.#node.operator.handle
    const { perform, state, sql } = room === undefined ? root : root.room(room)
    return {
      room: (/** @type {string} */ name) => this.#operatorIn(name),
      as: (/** @type {string} */ caller, claims = {}) => this.#userIn(userOf(caller, claims), room),
      perform: this.#performer(perform),
      each: this.#jobStarter(room),
      edit: this.#performer(async (patch, reason = 'a test') => {
        const args = checkedArguments('edit', [{ room, patch, reason }])
        const result = await this.#node.operator.run({ verb: 'edit', room, args })
        // An edit that changes nothing has no action, and so no result.
        return result ?? { reason, undo: [] }
      }),
      state,
      sql,
      published: (/** @type {string} */ name) =>
        this.#published
          .filter((it) => it.name === name && it.room === (room ?? null))
          .map(({ value }) => value),
      fetch: this.#fetcher(null),
    }
  }

  /** @param {User} user @param {string | undefined} room @returns {object} */
  #userIn(user, room) {
    const { operator } = this.#node
    const { perform, query } = /** @type {any} */ (operator.userIn(user, room))
    const access = this.#access
    access?.addUser(user)

    /** Returns a function that first tries its request as all users. @param {boolean} isCall @param {Function} ask */
    function recorded(isCall, ask) {
      if (access === undefined) return /** @type {(...args: any[]) => Promise<any>} */ (ask)
      return async (
        /** @type {string} */ name,
        /** @type {unknown} */ args = [],
        /** @type {unknown[]} */ ...more
      ) => {
        await access.record({ isCall, room, name, args: checkedArguments(name, args) })
        // The next call may begin before this one has settled.
        return ask(name, args, ...more).finally(() => isCall && access.noteChange())
      }
    }

    return {
      room: (/** @type {string} */ name) => this.#userIn(user, name),
      perform: this.#performer(recorded(true, perform)),
      query: recorded(false, (/** @type {unknown[]} */ ...args) => this.#reported(() => query(...args))),
      signal: async (/** @type {string} */ name, /** @type {unknown} */ args = []) =>
        operator.run({ verb: 'signal', user, room, name, args: checkedArguments(name, args) }),
      receives: (/** @type {string} */ name) =>
        operator
          .run({ verb: 'audience', user, room, name })
          .catch((error) => error.code !== 'rejected' && Promise.reject(error)),
      fetch: this.#fetcher(user),
    }
  }
}

module.exports = { start, eventually, filesWith, freePort, launch, until }
