'use strict'
// A node, as the application sees it.

const fs = require('node:fs')
const path = require('node:path')
// Not the globals: test runners replace or remove those.
const { setImmediate, setTimeout } = require('node:timers')
const { types } = require('node:util')
const { Unfit, copied } = require('../cjs/values')
const { Editions } = require('./editions')
const { checkNames, failure } = require('./error')
const { FailureHook } = require('./failure-hook')
const { checkUsed, checked, describeOptions, named, withoutFlags } = require('./options')
const { realm } = require('./realm')
const { Replica } = require('./replica')
const { byCodePoints } = require('./room-map')
const { checkedRoom } = require('./rooms')
const { connectToNode } = require('./server')
const { Operator } = require('./server-context')
const { checkOptions, logQuery, momentsOf, valueOf } = require('./timeline')
const { checkedUser, describePort, userOfCall, verdict } = require('./users')

/** @typedef {import('./replica').Moment} Moment */
/** @typedef {{ resolve: (value: any) => void, reject: (error: Error) => void }} Waiting */

/** The log is compacted this long after an action that made another change here than on the leader. */
const COMPACT_MS = 1000

/** How long a perform may take, unless the node's options or the call say more. */
const TIMEOUT_MS = 10_000

const TIMEOUT_MS_MAX = 2 ** 32 - 1

/** @param {unknown} name */
const noCall = (name) => `there is no call named ${JSON.stringify(name)}`

class ConfluxNode {
  /** @readonly */
  id
  #replica
  #number
  /** @type {'opening' | 'open' | 'closing' | 'closed'} */
  #phase = 'opening'
  /** @type {Set<(event: object) => void>} */
  #subscribers = new Set()

  /** Whether the application has called `ready()`, and so hears why the node cannot open. */
  #isAwaited = false

  /** Calls without an answer, by number. @type {Map<number, Waiting>} */
  #calls = new Map()
  #lastCall = 0
  /** Calls that were not sent to Rust yet. */
  #written = ''

  #opening = /** @type {PromiseWithResolvers<void>} */ (resolvers())
  #closing = /** @type {PromiseWithResolvers<void>} */ (resolvers())

  #stopping = /** @type {PromiseWithResolvers<string>} */ (resolvers())

  /** How long a perform may take unless it says so itself, in milliseconds. */
  #timeout

  #checks

  /** The disk, and the files with keys and tokens. No port serves them. @type {string[]} */
  #privateFiles

  /** @type {Record<string, import('./effects').EffectFunction>} */
  #runEffects

  /** @type {import('./server').Server | undefined} */
  #server
  /** @type {InstanceType<typeof FailureHook> | undefined} */
  #failureHook
  /** Resolves once `fetch` is connected. @type {Promise<void> | undefined} */
  #fetching
  #test

  /** Runs the operations of server functions. */
  operator = new Operator((operation) => this.#ask({ operation }))

  /** @param {any} given @param {import('./testing').Settings} [test] for `conflux/testing` */
  constructor(given, test) {
    const options = checked(given)
    this.#server = options.server
    this.#test = test
    this.id = options.id
    this.#timeout = options.timeout ?? TIMEOUT_MS
    this.#checks = options.check ?? process.env.NODE_ENV !== 'production'
    const { disk, channel } = options
    this.#privateFiles = [disk, channel?.key, channel?.tls?.key].filter((file) => typeof file === 'string')
    this.#runEffects = { ...options.runEffects }
    const editions = new Editions(options)
    checkUsed(options, editions)
    const file = (this.#divergenceFile =
      typeof options.disk === 'string' ? path.resolve(options.disk, 'diverged') : undefined)
    this.#replica = new Replica(editions, {
      id: this.id,
      checks: this.#checks,
      audits: options.audit === true,
      hasTestClock: test !== undefined,
      onFailure: (why) => this.#broke(why),
      onDivergence: (why, index) => this.#diverged(why, index),
      divergedAt: file !== undefined && fs.existsSync(file) ? Number(fs.readFileSync(file, 'utf8')) || 0 : 0,
    })
    this.#number = realm.open(this, this.#replica, {
      ...describeOptions(options, editions.describe()),
      test: test && { time: test.time, seed: test.seed },
    })
  }

  /** Resolves once the node has opened: its disk is read, and its channel has taken it. */
  ready() {
    this.#isAwaited = true
    return this.#opening.promise
  }

  /** The committed state on this node. */
  getState() {
    this.#checkAllAwake()
    return this.#replica.shown(this.#replica.committed)
  }

  /** The committed state with every action on top that this node knows and that is not committed. */
  getProvisionalState() {
    const { committed, judged } = this.#replica
    // A method that asks the node is judged on this state.
    if (judged !== undefined) return judged()
    this.#checkAllAwake()
    return this.#replica.shown(
      this.#phase === 'open' ? realm.provisional(this.#number, committed) : committed,
    )
  }

  /** Returns the names of the rooms in the committed state, sorted. @returns {string[]} */
  rooms() {
    if (!this.#replica.editions.hasRooms)
      throw failure('invalid', 'the container has no rooms: pass rooms: true to conflux()')
    const awake = this.#replica.committed.state.names()
    return this.#hasSleepers ? awake.concat(this.#readSleeping(null)).toSorted(byCodePoints) : awake
  }

  /** Whether rooms sleep in the committed state. */
  #hasSleepers = false

  #checkAllAwake() {
    if (!this.#hasSleepers) return
    throw failure(
      'rooms_sleep',
      'some rooms sleep, and the state of all rooms would lack them: list the rooms with node.rooms(), and read each with ' +
        'node.room(name).getState() or node.room(name).linearizableState()',
    )
  }

  /** Reads from the disk, as `notifier.rs` describes it. @param {string | null} room */
  #readSleeping(room) {
    try {
      return JSON.parse(realm.native.readSleeping(this.#number, this.#replica.index, room))
    } catch (error) {
      throw failure(
        this.#phase === 'open' ? 'not_possible' : 'closed',
        `sleeping rooms cannot be read: ${/** @type {Error} */ (error).message}`,
      )
    }
  }

  /** @param {string | null} room */
  #stateOfRoom(room) {
    const { committed } = this.#replica
    const row =
      room !== null && this.#hasSleepers && committed.state.get(room) === undefined
        ? this.#readSleeping(room)
        : null
    return room === null || row === null
      ? this.#replica.shownIn(committed, room)
      : this.#replica.shownAsleep(room, row[0], row[1])
  }

  /** Returns a handle for one room, which need not exist. @param {string} given its name */
  room(given) {
    const room = checkedRoom(this.#replica.editions.own, text('room', 'the name of a room', given))
    return Object.freeze({
      name: room,
      /** @type {ConfluxNode['perform']} */
      perform: (name, args, options, callback) => this.#perform(room, name, args, options, callback),
      /** @type {ConfluxNode['view']} */
      view: (name, args, options) => this.#view(room, name, args, options),
      getState: () => this.#stateOfRoom(room),
      linearizableState: () => this.#catchUp().then(() => this.#stateOfRoom(room)),
    })
  }

  /**
   * Has a method performed on the leader. Resolves with its action once that is committed, and this node's state has it.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {number | { timeout?: number, requestId?: string, caller?: string, claims?: object, room?: string }} [options] the timeout in milliseconds, or more
   * @param {(error: Error | null, action?: any) => void} [callback]
   * @returns {Promise<any>}
   */
  perform(name, args, options, callback) {
    return this.#perform(null, name, args, options, callback)
  }

  /** @param {string | null} room that of the handle, if there is one @param {string} name @param {any} args @param {any} options @param {any} callback */
  #perform(room, name, args, options, callback) {
    const last = isFunction(callback)
      ? callback
      : isFunction(options)
        ? options
        : isFunction(args)
          ? args
          : undefined
    const promise = new Promise((resolve, reject) => {
      const given = typeof options === 'object' ? (options ?? {}) : { timeout: options }
      if (given === options)
        checkNames('perform', given, [
          'timeout',
          'requestId',
          'caller',
          'claims',
          ...(room === null ? ['room'] : []),
        ])
      const call = this.#describeCall(room, name, typeof args === 'function' ? [] : (args ?? []), given)
      if (this.#phase === 'closing' || this.#phase === 'closed') throw failure('closed', 'the node is closed')
      this.#lastCall = (this.#lastCall % TIMEOUT_MS_MAX) + 1
      const number = this.#lastCall
      this.#calls.set(number, { resolve, reject: this.#checks ? tracing(reject) : reject })
      if (this.#phase === 'opening') {
        this.#early.set(number, call)
        setTimeout(
          () => this.#tooEarly(number),
          typeof given.timeout === 'number' ? given.timeout : this.#timeout,
        ).unref()
        return
      }
      if (this.#written === '') Promise.resolve().then(() => this.#send())
      this.#written += `${number} ${call}\n`
    })
    return called(promise, last)
  }

  /** Calls of a node that is not open yet, by number. @type {Map<number, string>} */
  #early = new Map()
  /** Why the node cannot open yet. */
  #waitsFor = ''

  /** The time of a call is over before the node is open. @param {number} number */
  #tooEarly(number) {
    if (!this.#early.delete(number)) return
    const why = this.#waitsFor === '' ? '' : `: ${this.#waitsFor}`
    this.#calls
      .get(number)
      ?.reject(failure('never_proposed', `it was not performed: the node has not opened yet${why}`))
    this.#calls.delete(number)
  }

  /** @param {string} why */
  waits(why) {
    if (why !== this.#waitsFor) report(`conflux: node ${this.id} cannot open yet, and is retrying: ${why}`)
    this.#waitsFor = why
  }

  /** @param {string | null} room @param {any} name @param {any} args @param {any} options */
  #describeCall(room, name, args, options) {
    const { timeout, requestId } = options
    const user = userOfCall(options)
    if (typeof name !== 'string')
      throw failure('invalid', "perform takes the name to call, as in perform('append', ['foo'])")
    const { own } = this.#replica.editions
    if (!own.has(name)) throw failure('unknown_method', noCall(name), { methods: own.names })
    const call = JSON.stringify([name, ...checkedArguments('perform', name, args)])
    const isDefault = timeout === undefined || timeout === null || typeof timeout === 'function'
    if (!isDefault && !(typeof timeout === 'number' && timeout > 0 && timeout <= TIMEOUT_MS_MAX)) {
      throw failure(
        'invalid',
        `the timeout is ${String(timeout)}; it must be a number of milliseconds above 0`,
      )
    }
    if (requestId !== undefined && !(typeof requestId === 'string' && requestId.isWellFormed())) {
      throw failure(
        'invalid',
        `the requestId is ${String(requestId)}; it must be a string without lone surrogates`,
      )
    }
    room ??= checkedRoom(own, options.room)
    const kind = this.#replica.editions.all[0].in(room).container
    if (!kind.has(name))
      throw failure('unknown_method', `${noCall(name)} in the room ${JSON.stringify(room)}`, {
        methods: kind.names,
      })
    const more =
      requestId === undefined && user === undefined && room === null
        ? ''
        : ` ${JSON.stringify({ requestId, user, room })}`
    return `${isDefault ? 0 : Math.ceil(timeout)}${more}\n${call}`
  }

  #send() {
    const calls = this.#written
    this.#written = ''
    let code = 'closed'
    let message = 'the node is closed'
    try {
      if (calls === '' || realm.native.perform(this.#number, calls)) return
    } catch (panic) {
      code = 'unknown'
      message = `internal error: ${panic}`
    }
    for (const [head] of calls.matchAll(/^\d+(?= \d)/gm)) {
      this.#calls.get(Number(head))?.reject(failure(code, message))
      this.#calls.delete(Number(head))
    }
  }

  /**
   * Calls back whenever an action is committed, with `{ index, action, state }`. Where actions were missed, because this node got a
   * snapshot, it is `{ index, state, reset: true }` once. With rooms, see `RoomChange` in index.d.ts.
   *
   * @param {(event: any) => void} callback
   * @returns {() => void} ends it
   */
  subscribe(callback) {
    if (typeof callback !== 'function') throw new TypeError('conflux: subscribe takes a function')
    const known = this.#replica.index
    // Notifications of earlier actions may be waiting.
    const subscriber = (/** @type {any} */ event) =>
      event.index > known || event.reset ? callback(event) : undefined
    this.#subscribers.add(subscriber)
    this.#replica.keepsStates = true
    return () => {
      this.#subscribers.delete(subscriber)
      this.#replica.keepsStates = this.#subscribers.size > 0
    }
  }

  /**
   * Every action that is committed after the index `from`, or from now on, in order: `{ index, action, state }`. If the node no longer has
   * the next action, the iterator gives `{ index, state, reset: true }` and continues from there.
   *
   * @param {{ from?: number }} [options]
   */
  async *changes({ from } = {}) {
    await this.ready()
    const stream = (this.#lastStream += 1)
    try {
      while (this.#phase === 'open') {
        const changes = await this.#ask({ changes: { stream, from } }, (/** @type {any[]} */ items) => {
          const read = []
          for (let i = 0; i < items.length; i += 5) read.push(realm.event(items.slice(i, i + 5)))
          return read
        })
        if (changes.length === 0) return
        yield* changes
      }
    } finally {
      if (this.#phase === 'open') this.#ask({ endOfChanges: stream }).catch(() => {})
    }
  }

  #lastStream = 0

  /**
   * @param {object | string} question as `requests.rs` reads it
   * @param {(answer: any) => any} [read]
   */
  async #ask(question, read = (answer) => answer) {
    await this.ready()
    return realm.asked((ticket) => realm.native.ask(this.#number, ticket, JSON.stringify(question)), read)
  }

  /** A committed state at least as new as any that a caller saw before this call. */
  async linearizableState() {
    await this.#catchUp()
    return this.getState()
  }

  /** Resolves once this node has applied everything that was committed before the call. */
  async #catchUp() {
    await this.#ask('linearize').catch((error) => {
      if (this.#failure === null) throw error
    })
    if (this.#failure !== null) throw failure('closed', `the node has stopped: ${this.#failure}`)
  }

  /**
   * Runs a view for a user, on this node's committed state.
   *
   * @param {string} name @param {any[]} [args] @param {{ caller?: string, claims?: object, room?: string }} [options]
   * @returns {Promise<any>}
   */
  view(name, args, options) {
    return this.#view(null, name, args, options)
  }

  /** @param {string | null} room that of the handle, if there is one @param {string} name @param {any} args @param {any} options */
  async #view(room, name, args, options) {
    const user = checkedUser(options ?? {})
    checkNames('view', options, ['caller', 'claims', ...(room === null ? ['room'] : [])])
    // Rust knows which selects need no room.
    if ((options.room ?? null) !== null) room = checkedRoom(this.#replica.editions.own, options.room)
    const view = {
      room,
      name: text('view', 'the name of a view', name),
      args: checkedArguments('view', name, args ?? []),
      user,
    }
    if (this.#phase === 'closing' || this.#phase === 'closed')
      throw failure('closed', `the node is closed${this.#becauseStopped()}`)
    const { value, code, error } = await this.#ask({ view })
    if (code === undefined) return value
    const { message, ...more } = error
    throw failure(code, message, more)
  }

  /**
   * The outcome of a perform, by its request id: its action, `null`, or its error. The codes `undecided` and `forgotten` mean that the cluster
   * does not know the outcome.
   *
   * @param {string} requestId
   */
  async outcome(requestId) {
    const [outcomeKind, index, action] = await this.#ask({
      outcome: text('outcome', 'a requestId', requestId),
    })
    if (typeof outcomeKind === 'string')
      throw failure(outcomeKind, `the call ${requestId} is ${outcomeKind}`, { requestId })
    if (typeof index === 'number') return action
    throw failure(index.code, index.message, index)
  }

  /** Resolves with how far back this node's history reaches. */
  async history() {
    return (await this.#inspect('reach')).history
  }

  /** Resolves with the newest decided calls that match a query. @param {object} [query] see `LogQuery` in index.d.ts */
  async log(query = {}) {
    return this.#inspect({ log: logQuery(this.#replica.editions.hasRooms, query) })
  }

  /** Resolves with the state after the action with this index. @param {number} index @param {{ room?: string }} [options] */
  async stateAt(index, options = {}) {
    const [state] = momentsOf('stateAt', this.#replica.editions.hasRooms, { index }, options)
    return this.#inspect({ state })
  }

  /** Resolves with the differences between the states at two indexes. @param {number} from @param {number} to @param {{ room?: string }} [options] */
  async diff(from, to, options = {}) {
    const moments = momentsOf('diff', this.#replica.editions.hasRooms, { from, to }, options)
    return this.#inspect({ diff: { from: moments[0], to: moments[1] } })
  }

  /**
   * Resolves with what a method would answer now. Nothing is committed.
   *
   * @param {string} name @param {any[]} [args] @param {{ caller?: string, claims?: object, room?: string }} [options]
   */
  async dryRun(name, args, options = {}) {
    checkOptions('dryRun', options, ['caller', 'claims', 'room'])
    const { own } = this.#replica.editions
    if (!own.has(text('dryRun', 'the name to call', name)))
      throw failure('unknown_method', noCall(name), { methods: own.names })
    const at = { room: checkedRoom(own, options.room) }
    return this.#inspect({
      dryRun: {
        at,
        method: name,
        args: checkedArguments('dryRun', name, args ?? []),
        ...userOfCall(options),
      },
    })
  }

  /** @param {object | string} timeline a question, as `timeline.rs` reads it */
  async #inspect(timeline) {
    if (this.#phase === 'closing' || this.#phase === 'closed')
      throw failure('closed', `the node is closed${this.#becauseStopped()}`)
    return valueOf(await this.#ask({ timeline }))
  }

  /** How the node is: its role, its leader, the place of its state, and what it waits for. */
  async status() {
    if (this.#phase !== 'opening' || this.#waitsFor === '') {
      return this.#ask('status', (status) => ({
        ...status,
        notice: status.notice && named(status.notice),
        troubles: status.troubles.map((/** @type {any} */ trouble) =>
          Object.assign(trouble, {
            problem: named(trouble.problem),
            nextStep: withoutFlags(trouble.nextStep),
          }),
        ),
        effects: status.effects.map((/** @type {any} */ kind) =>
          Object.assign(kind, { problem: kind.problem && withoutFlags(kind.problem) }),
        ),
      }))
    }
    return {
      id: this.id,
      role: 'waiting',
      term: 0,
      leader: null,
      quorum: false,
      index: 0,
      agreed: null,
      parted: 0,
      mending: false,
      generation: 0,
      cluster: null,
      incarnation: null,
      voters: [],
      learners: [],
      notice: `the node cannot open yet: ${this.#waitsFor}`,
      stopped: null,
      formatLevel: null,
      wakeFailing: false,
      presenceFailing: false,
      roomsDamaged: false,
      rooms: this.#replica.editions.hasRooms ? 0 : null,
      roomsAsleep: 0,
      effects: [],
      busiest: { rooms: [], methods: [], views: [] },
      troubles: [],
      backup: null,
    }
  }

  /** Writes everything that is committed to a new file, for `conflux.restore`. @param {string} file @returns {Promise<{ index: number }>} */
  async backup(file) {
    return this.#ask({ backup: text('backup', 'the path of a file', file) })
  }

  /** Makes all members forget what is not in the present state. */
  async purge() {
    const { before_ms: before, members } = await this.#ask('purge')
    return { before, members }
  }

  /** Sets the cluster's time back to the time on which the voters agree. */
  async resetTime() {
    const { ahead_ms: ahead, first_index: firstIndex, last_index: lastIndex } = await this.#ask('resetTime')
    return { ahead, firstIndex, lastIndex }
  }

  /** Uploads the whole state to the continuous backup, and reads it back. @param {{ takeOver?: boolean }} [options] */
  async takeBase(options = {}) {
    checkNames('takeBase', options, ['takeOver'])
    await this.#ask({ takeBase: { takeOver: Boolean(options.takeOver) } })
  }

  /** Sends a signal to the audience of a room. @param {string} name @param {unknown} value @param {{ room?: string, ttl?: number }} [options] */
  async publish(name, value, { room, ...options } = {}) {
    const handle = /** @type {any} */ (this.operator.handle)
    return (room === undefined ? handle : handle.room(room)).publish(name, value, options)
  }

  /** Moves the clock of a test. Resolves once the node is idle. @param {number} ms @returns {Promise<import('./testing').Report>} */
  advanceClock(ms) {
    return this.#ask({ advanceClock: ms })
  }

  /** Raises the format level now, and resolves with it. Earlier releases cannot run the cluster after that. */
  raiseFormatLevel() {
    return this.#ask('raiseFormatLevel')
  }

  /** The members of the cluster. */
  members() {
    return this.#ask('members')
  }

  /** Gives a node its vote, once it has joined and caught up. @param {string} id */
  async addMember(id) {
    return this.#ask({ addMember: text('addMember', 'the id of a node', id) })
  }

  /** Takes a node's vote. @param {string} id */
  async demoteMember(id) {
    return this.#ask({ demoteMember: text('demoteMember', 'the id of a node', id) })
  }

  /** Removes a node for good. @param {string} id */
  async removeMember(id) {
    return this.#ask({ removeMember: text('removeMember', 'the id of a node', id) })
  }

  /** Has another node lead; resolves with its id. @param {string} [id] */
  transferLeadership(id) {
    return this.#ask({ transferLeadership: id ?? null })
  }

  /**
   * Serves the node over HTTP, as `conflux node --http` does, until it is closed. Resolves with the address, and with
   * the token that the node has created, if any.
   *
   * @param {{ host?: string, port?: number, tokens?: string, cors?: string | string[], www?: string }} [options] `tokens`: a file with a token and its
   *   role in each line, which is needed where other machines can reach it. `cors`: the origins of pages that may ask.
   *   `www`: a directory of pages to serve, too
   */
  async listen(options = {}) {
    checkNames('listen', options, ['host', 'port', 'tokens', 'cors', 'www'])
    const { host = '127.0.0.1', port = 0, tokens, cors = [], www } = options
    checkPort(port)
    if (typeof tokens === 'string') this.#privateFiles.push(tokens)
    if (typeof www === 'string') this.#servedDirectories.push(path.resolve(www))
    return this.#ask(
      { listen: { host, port, tokens, cors: [cors].flat(), www, private: this.#privateFiles } },
      readAddress,
    )
  }

  /**
   * Opens the users' port, as `conflux node --users` does, until the node is closed. Resolves with the address.
   *
   * @param {any} [options] see `UsersOptions` in index.d.ts
   */
  async listenForUsers(options = {}) {
    const rules = describePort(options)
    const { host = '127.0.0.1', port = 0, www, issuerKey, authenticate } = options
    checkPort(port)
    const { obstacleToUsers } = this.#replica.editions.own
    if (obstacleToUsers !== undefined)
      throw failure('invalid', `the container admits no users: ${obstacleToUsers}`)
    if (issuerKey !== undefined) {
      // An open port keeps the list of private files that it was opened with.
      const served = this.#servedDirectories.find((directory) =>
        path.resolve(issuerKey).startsWith(path.join(directory, path.sep)),
      )
      if (served !== undefined && !this.#privateFiles.includes(issuerKey)) {
        throw failure(
          'invalid',
          `issuerKey ${issuerKey} is inside ${served}, which another port serves: move the key out of it`,
        )
      }
      this.#privateFiles.push(issuerKey)
    }
    if (typeof www === 'string') this.#servedDirectories.push(path.resolve(www))
    const nth = authenticate === undefined ? undefined : this.#authenticators.push(authenticate) - 1
    const server = this.#server
    const hasFetch = server?.fetch !== undefined
    if (hasFetch)
      await (this.#fetching ??= this.#ask('serveFetch').then((invitation) =>
        connectToNode(invitation, () => {}).serve({
          ...server,
          effects: {},
          effectTimeouts: {},
          onFailure: undefined,
        }),
      ))
    return this.#ask(
      {
        listenForUsers: {
          host,
          port,
          www,
          hasFetch,
          private: this.#privateFiles,
          options: { ...rules, authenticate: nth },
        },
      },
      readAddress,
    )
  }

  /** The directories that were passed as `www`. @type {string[]} */
  #servedDirectories = []

  /** The functions that were passed as `authenticate`. @type {((token: string) => unknown)[]} */
  #authenticators = []

  /** Verifies a page's token. @param {number} nth the position in `#authenticators` @param {string} token */
  signIn(nth, token) {
    return verdict(this.#authenticators[nth], token)
  }

  /** Returns the function that runs the effects of one kind. @param {string} kind */
  effectFunction(kind) {
    return this.#test?.effectFunction(kind) ?? this.#runEffects[kind].bind(this.#runEffects)
  }

  /**
   * Ends the node. Calls that were performed before are answered first, for up to two seconds. The cluster keeps its members.
   *
   * @param {(error: Error | null) => void} [callback]
   */
  close(callback) {
    if (this.#phase === 'opening' || this.#phase === 'open') {
      this.#send()
      this.#phase = 'closing'
      const end = () => realm.native.close(this.#number)
      if (this.#failureHook === undefined) end()
      else void this.#failureHook.finish().then(end)
    }
    return called(this.#closing.promise, callback)
  }

  /** A state is committed. @param {Moment} moment @param {number} index @param {boolean} hasSleepers @param {(notify: () => void) => void} later */
  committed(moment, index, hasSleepers, later) {
    if (this.#failure !== null) return
    this.#hasSleepers = hasSleepers
    const events = this.#replica.commit(moment, index)
    if (this.#phase === 'opening' || this.#subscribers.size === 0) return
    later(() => {
      for (const event of events) this.#notify(event)
    })
  }

  /** @param {object} event */
  #notify(event) {
    for (const subscriber of new Set(this.#subscribers)) {
      if (!this.#subscribers.has(subscriber)) continue
      try {
        subscriber(event)
      } catch (error) {
        console.error('conflux: a subscriber threw, and the node continues:', error)
      }
    }
  }

  /** @param {any[]} answers call, index and action, one after the other; or call, error and null */
  answered(answers) {
    for (let i = 0; i < answers.length; i += 3) {
      const call = answers[i]
      const index = answers[i + 1]
      const waiting = this.#calls.get(call)
      this.#calls.delete(call)
      if (typeof index === 'number' && this.#failure !== null) {
        waiting?.reject(
          failure('not_visible', 'the call is committed, but this node stopped before applying it', {
            index,
          }),
        )
      } else if (typeof index === 'number') waiting?.resolve(answers[i + 2])
      else {
        const { code, message, ...more } = index
        waiting?.reject(failure(code, this.#explained(code, message), more))
      }
    }
  }

  /** @param {string} code @param {string} message */
  #explained(code, message) {
    if (code === 'rejected') return message
    if (code !== 'failed') return named(message) + this.#becauseStopped()
    // The log stores only the text of a leader's failure, and that leader may run the last release.
    const [, name] = /^(.+) is not a registered method$/.exec(message) ?? []
    if (name === undefined) return withoutFlags(message)
    return this.#replica.editions.own.has(name)
      ? `${name} is not available until all voters run the new code`
      : noCall(name)
  }

  /**
   * Resolves with the reason when the node stops by itself: its disk failed, or its functions gave another state than on the other
   * nodes, for instance. From then on it performs nothing and has an old state: end the process, and have it started again.
   */
  stopped() {
    return this.#stopping.promise
  }

  /** Why the reducer cannot continue the committed log. @type {string | null} */
  #failure = null
  #willCompact = false
  #hasDiverged = false
  /** @type {string | undefined} */
  #divergenceFile

  #becauseStopped() {
    return this.#failure === null ? '' : `: ${this.#failure}`
  }

  /** @param {string} why */
  #broke(why) {
    this.#failure = why
    if (this.#phase === 'opening') {
      if (!this.#isAwaited && this.#calls.size === 0) report(`conflux: node ${this.id} cannot open: ${why}`)
      this.#stopping.resolve(why)
      this.close()
      return
    }
    // The application may exit as soon as it hears of the stop, so the incident is written first.
    this.#ask({ failedEntry: why.toWellFormed() })
      .catch(() => why)
      .then((explained) => {
        this.stoppedBy(explained)
        this.close()
      })
  }

  /**
   * The nodes will compare their states. Neither a restart nor a node that joins may refuse the log because of this action, so its index
   * is stored, and the log is compacted.
   *
   * @param {string} why @param {number} index
   */
  #diverged(why, index) {
    if (!this.#hasDiverged) report(`conflux: node ${this.id}: ${why}`)
    this.#hasDiverged = true
    try {
      if (this.#divergenceFile !== undefined) fs.writeFileSync(this.#divergenceFile, String(index))
    } catch {
      // The node stops by itself if its disk fails.
    }
    if (this.#willCompact) return
    this.#willCompact = true
    setTimeout(() => {
      this.#willCompact = false
      this.#ask('compact').catch(() => {})
    }, COMPACT_MS).unref()
  }

  /** @param {string} why */
  stoppedBy(why) {
    report(`conflux: node ${this.id} has stopped: ${why}`)
    this.#stopping.resolve(why)
  }

  /** @param {string | null} error */
  opened(error) {
    if (error !== null) {
      const why = failure('invalid', `the node cannot open: ${this.#failure ?? named(error)}`)
      if (!this.#isAwaited && this.#calls.size === 0) report(`conflux: ${why.message}`)
      this.#opening.reject(why)
      this.#end(why)
      return
    }
    if (this.#failure !== null) return
    this.#replica.opened()
    this.#opening.resolve()
    // It may have been closed meanwhile.
    if (this.#phase !== 'opening') return
    this.#phase = 'open'
    for (const [number, call] of this.#early) this.#written += `${number} ${call}\n`
    this.#early.clear()
    this.#send()
    const onFailure = this.#server?.onFailure
    if (onFailure === undefined) return
    this.#failureHook = new FailureHook(this.operator, onFailure)
    void this.#failureHook.follow()
  }

  /** The node has closed. */
  ended() {
    // Only now is the disk free, so an application that catches the error can open it with other code.
    if (this.#failure !== null)
      this.#opening.reject(failure('invalid', `the node cannot open: ${this.#failure}`))
    this.#end(failure('closed', `the node was closed${this.#becauseStopped()}`))
  }

  /** @param {Error} why */
  #end(why) {
    this.#phase = 'closed'
    this.#opening.reject(why)
    for (const { reject } of this.#calls.values()) reject(why)
    this.#calls.clear()
    this.#subscribers.clear()
    this.#closing.resolve()
  }
}

/**
 * Has errors name the line that performed, too: they are made later, when nobody knows that line any more.
 *
 * @param {(error: Error) => void} reject
 */
function tracing(reject) {
  const { stack = '' } = new Error('performed')
  const lines = stack.split('\n').slice(1)
  const callers = lines
    .filter((line) => !line.includes(__filename) && !line.includes('<anonymous>)'))
    .join('\n')
  return (/** @type {Error} */ error) => {
    // Many calls may end by the same one.
    if (!error.stack?.includes(callers)) error.stack += `\n${callers}`
    reject(error)
  }
}

/** @param {string} name of a function @param {string} what it takes @param {unknown} given @returns {string} */
function text(name, what, given) {
  if (typeof given === 'string' && given !== '') return given
  throw failure(
    'invalid',
    `${name} takes ${what}, which is a string, not ${JSON.stringify(given) ?? String(given)}`,
  )
}

/** Returns a copy of a call's arguments. @param {'perform' | 'view' | 'dryRun'} verb @param {string} name @param {any} args @returns {any[]} */
function checkedArguments(verb, name, args) {
  if (!Array.isArray(args) && !types.isArgumentsObject(args)) {
    throw failure('invalid', `the arguments of ${name} must be an array: ${verb}('${name}', [...])`)
  }
  try {
    return copied([...args], 'args')
  } catch (error) {
    if (!(error instanceof Unfit)) throw error
    throw failure('invalid', `${name} cannot be called with ${error.message}`)
  }
}

/** @param {number} port */
function checkPort(port) {
  if (!Number.isInteger(port) || port < 0 || port > 65_535)
    throw failure('invalid', `the port is ${String(port)}; it must be 0 to 65535`)
}

/** @param {{ host: string, port: string }} address */
const readAddress = (address) => ({ ...address, port: Number(address.port) })

/** Prints one line. The text may contain that of a caller. @param {string} line */
function report(line) {
  console.error(
    line.replace(
      /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu,
      (unsafe) => `\\u${unsafe.charCodeAt(0).toString(16).padStart(4, '0')}`,
    ),
  )
}

/** @param {unknown} value */
const isFunction = (value) => typeof value === 'function'

function resolvers() {
  /** @type {any} */
  const both = {}
  both.promise = new Promise((resolve, reject) => Object.assign(both, { resolve, reject }))
  // An application that does not use the promise must not end because of it.
  both.promise.catch(() => {})
  return both
}

/**
 * Passes the result to a callback, if there is one. The promise then needs no handler.
 *
 * @template T
 * @param {Promise<T>} promise
 * @param {((error: any, value?: T) => void) | undefined} callback
 */
function called(promise, callback) {
  if (typeof callback !== 'function') return promise
  // Outside of the promise, so that an error in the callback reaches the application.
  promise.then(
    (value) => setImmediate(callback, null, value),
    (error) => setImmediate(callback, error),
  )
  return promise
}

module.exports = { ConfluxNode }
