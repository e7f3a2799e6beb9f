'use strict'
// All nodes of this thread, and the jobs that Rust has for it.

// Not the globals: test runners replace or remove those.
const { performance } = require('node:perf_hooks')
const { clearInterval, setImmediate, setInterval } = require('node:timers')
const { Realm: Native } = require('./native').load()
const { Broken } = require('./container')
const { failed, lineOf } = require('./decision')
const { operationOf } = require('./step')
const { Attempts } = require('./effects')
const { failure } = require('./error')
const { named } = require('./options')
const { plain, stateIn } = require('./rooms')
const { rowsJson } = require('./rows')

/** @typedef {InstanceType<typeof import('./node').ConfluxNode>} ConfluxNode */
/** @typedef {InstanceType<typeof import('./replica').Replica>} Replica */
/** @typedef {import('./replica').Moment} Moment */
/** @typedef {import('./replica').KeptSeeds} KeptSeeds */
/** @typedef {import('./container').User} User */
/** @typedef {import('./rooms').Room} Room */

/** How long the event loop waits for jobs, in milliseconds. */
const BUSY_MS = 8

/** The period of the timer that keeps a process with open nodes alive. */
const LONG_MS = 2 ** 30

class Realm {
  /** @type {Map<number, Moment>} By the numbers that Rust gives them. */
  #moments = new Map()
  /** Nodes that were not closed. @type {Map<number, ConfluxNode>} */
  #nodes = new Map()
  /** The replicas of nodes that are open, and of recoveries. @type {Map<number, Replica>} */
  #replicas = new Map()
  /** Replicas whose functions Rust may still call, and how often it has them. @type {Map<number, { replica: Replica, uses: number }>} */
  #attached = new Map()
  #lastNode = 0
  /** @type {any[][]} */
  #jobs = []
  #at = 0
  /** @type {NodeJS.Timeout | null} */
  #open = null
  /** Notifications of subscribers, after the present jobs. @type {(() => void)[]} */
  #news = []
  #attempts = new Attempts()

  native = new Native(() => this.#run())

  /** @param {ConfluxNode} node @param {Replica} replica @param {object} description */
  open(node, replica, description) {
    const number = this.#register(replica)
    this.#nodes.set(number, node)
    this.native.open(number, JSON.stringify(description))
    return number
  }

  /** Restores or recovers, as `recovery.rs` does. @param {Replica} replica @param {object} request @returns {Promise<any>} */
  recover(replica, request) {
    const number = this.#register(replica)
    return this.asked(
      (ticket) => this.native.recover(number, ticket, JSON.stringify(request)),
      (answer) => answer,
    ).finally(() => this.#forget(number))
  }

  /** @param {Replica} replica */
  #register(replica) {
    this.#open ??= setInterval(() => {}, LONG_MS)
    this.#lastNode += 1
    this.#replicas.set(this.#lastNode, replica)
    return this.#lastNode
  }

  /** @param {number} number */
  #forget(number) {
    this.#nodes.delete(number)
    this.#replicas.delete(number)
    if (this.#replicas.size > 0 || this.#open === null) return
    clearInterval(this.#open)
    this.#open = null
  }

  /** Does the waiting jobs. */
  #run() {
    const until = performance.now() + BUSY_MS
    let isDone = false
    try {
      while (!isDone && performance.now() < until) {
        isDone = !this.#take()
        if (!isDone) this.#next()
      }
    } finally {
      // Rust wakes this thread only once it has taken all.
      if (!isDone) setImmediate(() => this.#run())
    }
    while (this.#news.length > 0) {
      for (const notify of this.#news.splice(0)) notify()
    }
  }

  /** Whether there is a job. */
  #take() {
    if (this.#at < this.#jobs.length) return true
    const jobs = this.native.take()
    if (jobs === null) return false
    this.#jobs = JSON.parse(jobs)
    this.#at = 0
    return true
  }

  #next() {
    const [name, ...parts] = this.#jobs[this.#at]
    this.#at += 1
    this.#does[name](...parts)
  }

  /**
   * Does jobs until the provisional state of a node is there: to find it, the node may need this thread.
   *
   * @param {number} number
   * @param {Moment} committed what it is if the node has closed
   */
  provisional(number, committed) {
    /** @type {Moment | undefined} */
    let found
    this.#lastQuestion = (this.#lastQuestion + 1) % 2 ** 32
    const ticket = this.#lastQuestion
    this.#provisional.set(ticket, (moment) => {
      found = moment?.isBroken === false ? moment : committed
    })
    this.native.provisional(number, ticket)
    for (;;) {
      if (found !== undefined) return found
      if (this.#at >= this.#jobs.length) {
        const jobs = this.native.wait()
        if (jobs === null) {
          this.#provisional.delete(ticket)
          throw new Error('conflux: the provisional state was not received')
        }
        this.#jobs = JSON.parse(jobs)
        this.#at = 0
      }
      this.#next()
    }
  }

  /** Waiting questions for a provisional state, by ticket. @type {Map<number, (moment: Moment | undefined) => void>} */
  #provisional = new Map()

  /** Other waiting questions, by ticket. @type {Map<number, { onAnswer: (answer: any) => void, reject: (error: Error) => void }>} */
  #questions = new Map()
  #lastQuestion = 0

  /**
   * Asks Rust a question, and waits for the answer.
   *
   * @template T
   * @param {(ticket: number) => void} ask
   * @param {(answer: any) => T} read is called at once, as the states that the answer names are released soon
   * @returns {Promise<T>}
   */
  asked(ask, read) {
    return new Promise((resolve, reject) => {
      this.#lastQuestion = (this.#lastQuestion + 1) % 2 ** 32
      this.#questions.set(this.#lastQuestion, { onAnswer: (answer) => resolve(read(answer)), reject })
      ask(this.#lastQuestion)
    })
  }

  /** Returns an event of `changes`, as `requests.rs` describes it. @param {any[]} parts */
  event([index, room, action, number, kind]) {
    const moment = this.#moment(number)
    // Release the actions before it.
    if (room !== null || action !== null) moment.step = null
    return moment.replica.event(moment, index, operationOf(kind, room, action))
  }

  /** @param {number} number */
  #replica(number) {
    const attached = this.#attached.get(number)
    if (attached === undefined) throw new Error(`conflux: there is no node ${number}`)
    return attached.replica
  }

  /** Answers a job with '' once it has made a state, or with the reason why it could not. @param {number} ticket @param {number} to @param {() => Moment} make */
  #attempt(ticket, to, make) {
    let answer = 'the job failed unexpectedly'
    try {
      this.#moments.set(to, make())
      answer = ''
    } catch (error) {
      if (!(error instanceof Broken)) throw error
      answer = error.message.toWellFormed()
    } finally {
      this.native.answer(ticket, answer)
    }
  }

  /**
   * Answers a job with a text about states, or with '' if one of them is broken.
   *
   * @param {number} ticket @param {number[]} numbers @param {(...moments: Moment[]) => string} write
   * @param {(why: string) => string} [refuse] writes the answer if the first state is a past one that could not be rebuilt
   */
  #write(ticket, numbers, write, refuse = () => '') {
    let text = ''
    try {
      const moments = numbers.map((number) => this.#moment(number))
      if (!moments.some(({ isBroken }) => isBroken)) text = write(...moments)
      else if (moments[0].fault !== undefined) text = refuse(moments[0].fault)
    } catch (error) {
      console.error('conflux: cannot serialize a state:', error)
    }
    this.native.answer(ticket, text)
  }

  /** @param {number} number */
  #moment(number) {
    const moment = this.#moments.get(number)
    if (moment === undefined) throw new Error(`conflux: there is no state ${number}`)
    return moment
  }

  /** The jobs, as `container.rs`, `state.rs` and `realm.rs` write them. @type {Record<string, (...parts: any[]) => void>} */
  #does = {
    /** @param {number} node */
    attach: (node) => {
      const attached = this.#attached.get(node) ?? {
        replica: /** @type {Replica} */ (this.#replicas.get(node)),
        uses: 0,
      }
      attached.uses += 1
      this.#attached.set(node, attached)
    },

    /** @param {number} node */
    detach: (node) => {
      const attached = this.#attached.get(node)
      if (attached !== undefined && (attached.uses -= 1) === 0) this.#attached.delete(node)
    },

    /** @param {number} node @param {number} edition @param {number} to */
    initial: (node, edition, to) => this.#moments.set(to, this.#replica(node).initial(edition)),

    /**
     * @param {number} node @param {number} edition @param {number} ticket @param {number} from @param {number} to @param {number} base
     * @param {number} time @param {number} elapsed @param {string} seed @param {KeptSeeds} kept @param {any[]} calls as `calls_json` writes them
     * @param {(User | string | null)[]} requesters @param {boolean} isCopy
     */
    decide: (node, edition, ticket, from, to, base, time, elapsed, seed, kept, calls, requesters, isCopy) => {
      // It is answered whatever happens: the leader waits.
      let answer = 'damaged'
      const moment = this.#moment(from)
      this.#moments.set(to, moment)
      try {
        if (moment.fault !== undefined) answer += `\n${lineOf(failed(moment.fault))}`
        if (moment.isBroken) return
        const judged = this.#replica(node).judge(
          edition,
          moment,
          base,
          { time, elapsed, seed },
          kept,
          calls,
          requesters,
          isCopy,
        )
        this.#moments.set(to, judged.moment)
        const details = [judged.logged, judged.reached, judged.failures].map((list) => JSON.stringify(list))
        answer = `whole ${judged.micros.join(' ')}\t${details.join('\t')}\n${judged.lines.join('\n')}`
      } finally {
        this.native.answer(ticket, answer)
      }
    },

    /**
     * @param {number} node @param {number} edition @param {number} from @param {number} to @param {number} time @param {number} elapsed
     * @param {string} seed @param {any[]} actions as `write_actions` writes them
     */
    reduce: (node, edition, from, to, time, elapsed, seed, actions) => {
      let moment = this.#moment(from)
      try {
        if (!moment.isBroken)
          moment = this.#replica(node).reduce(edition, moment, { time, elapsed, seed }, actions)
      } catch (error) {
        if (!(error instanceof Broken)) throw error
        moment = { ...moment, state: null, step: null, isBroken: true }
        this.native.fail(node, error.message)
        moment.replica.fail(error.message)
      }
      this.#moments.set(to, moment)
    },

    /**
     * Like `reduce`, on a copy of the state.
     *
     * @param {number} node @param {number} edition @param {number} from @param {number} to @param {number} time @param {number} elapsed
     * @param {string} seed @param {any[]} actions
     */
    replay: (node, edition, from, to, time, elapsed, seed, actions) =>
      this.#moments.set(
        to,
        this.#replica(node).replay(edition, this.#moment(from), { time, elapsed, seed }, actions),
      ),

    /** Lets a thread wait for the jobs before this one. @param {number} ticket */
    flush: (ticket) => this.native.answer(ticket, ''),

    /**
     * @param {number} node @param {number} edition @param {number} ticket @param {number} from @param {number} to @param {number} time
     * @param {number} elapsed @param {string} seed @param {any[]} action as `write_actions` writes it
     */
    try: (node, edition, ticket, from, to, time, elapsed, seed, [index, nth, origin, kind, room, action]) =>
      this.#attempt(ticket, to, () =>
        this.#replica(node).tried(edition, this.#moment(from), { time, elapsed, seed }, [
          index,
          nth,
          origin,
          Math.min(kind, -1),
          room,
          action,
        ]),
      ),

    /**
     * @param {number} node @param {number} edition @param {number} ticket @param {number} from @param {number} to
     * @param {number} earlier its edition, or -1 @param {number} version @param {boolean} isTrial
     */
    migrate: (node, edition, ticket, from, to, earlier, version, isTrial) =>
      this.#attempt(ticket, to, () =>
        this.#replica(node).migrate(edition, this.#moment(from), earlier, version, isTrial),
      ),

    /** Adds the rooms of one state to a copy of another. @param {number} from @param {number} more @param {number} to */
    merge: (from, more, to) => {
      const moment = this.#moment(from)
      const added = this.#moment(more)
      const merged = () =>
        added.state
          .names()
          .reduce(
            (/** @type {any} */ whole, /** @type {string} */ room) => whole.with(room, added.state.get(room)),
            moment.state,
          )
      this.#moments.set(
        to,
        [moment, added].find(({ isBroken }) => isBroken) ?? {
          ...moment,
          state: merged(),
          shown: undefined,
          step: null,
        },
      )
    },

    /** @param {number} ticket @param {number} number */
    rooms: (ticket, number) => this.#write(ticket, [number], ({ state }) => JSON.stringify(state.names())),

    /** @param {number} node @param {number} edition @param {number} ticket @param {number} to @param {string} text */
    restore: (node, edition, ticket, to, text) =>
      this.#attempt(ticket, to, () => this.#replica(node).restore(edition, text)),

    /** @param {number} node @param {number} edition @param {number} ticket @param {number} number @param {Room[]} rooms @param {boolean} isWhole */
    agendas: (node, edition, ticket, number, rooms, isWhole) =>
      this.#write(
        ticket,
        [number],
        (moment) => this.#replica(node).agendas(edition, moment, rooms, isWhole),
        (why) => `${lineOf(failed(why))}\n\n\n\n\n`.repeat(rooms.length),
      ),

    /**
     * @param {number} _ the node @param {number} __ the edition @param {number} ticket @param {number[]} numbers the state, and perhaps an earlier one
     * @param {Room[]} rooms @param {import('./rows').Table[]} tables
     */
    rows: (_, __, ticket, numbers, rooms, tables) =>
      this.#write(
        ticket,
        numbers,
        (moment, earlier) => rowsJson(earlier, moment, rooms, tables),
        (why) => why,
      ),

    /** @param {number} node @param {number} edition @param {number} ticket @param {number} number */
    invariant: (node, edition, ticket, number) =>
      this.#write(ticket, [number], (moment) => this.#replica(node).violation(edition, moment)),

    /** @param {number} node @param {number} _ the edition @param {number} ticket @param {number} number */
    invariantOfAll: (node, _, ticket, number) =>
      this.#write(ticket, [number], (moment) => this.#replica(node).violationOfAll(moment)),

    /**
     * @param {number} node @param {number} edition @param {number} ticket @param {number} number @param {Room} room @param {string} name
     * @param {any[]} args @param {User} user
     */
    view: (node, edition, ticket, number, room, name, args, user) =>
      this.#write(
        ticket,
        [number],
        (moment) => {
          const begun = performance.now()
          const answer = this.#replica(node).view(edition, moment, room, name, args, user)
          return `${Math.round((performance.now() - begun) * 1000)} ${answer}`
        },
        (why) => `0 0${lineOf(failed(why))}`,
      ),

    /**
     * A closed node does not answer: its attempts were dropped.
     *
     * @param {number} number @param {number} ticket @param {[number, string, any, any]} description
     */
    effect: (number, ticket, [attempt, kind, args, context]) => {
      const node = this.#nodes.get(number)
      if (node === undefined) return
      this.#attempts
        .run(attempt, node.effectFunction(kind), args, context, node.operator)
        .then((answer) => this.native.answer(ticket, answer))
    },

    /** @param {number} attempt */
    abort: (attempt) => this.#attempts.abort(attempt),

    /** A closed node does not answer: its sockets have ended. @param {number} node @param {number} ticket @param {number} nth @param {string} token */
    authenticate: (node, ticket, nth, token) =>
      this.#nodes
        .get(node)
        ?.signIn(nth, token)
        .then((verdict) => this.native.answer(ticket, verdict)),

    /** @param {number} ticket @param {number} number @param {boolean} isShown @param {Room} room `null` for the whole state */
    write: (ticket, number, isShown, room) =>
      this.#write(
        ticket,
        [number],
        (moment) => {
          if (room !== null)
            return JSON.stringify(
              isShown
                ? moment.replica.shownIn(moment, room)
                : stateIn(moment.state, room, moment.edition.in(room).initial),
            )
          return JSON.stringify(isShown ? moment.replica.shown(moment) : plain(moment.state))
        },
        (why) => `!${why}`,
      ),

    /** @param {number} ticket @param {number} from @param {number} to */
    patch: (ticket, from, to) =>
      this.#write(ticket, [from, to], (before, after) => after.replica.patch(before, after) ?? ''),

    /** @param {number[]} numbers */
    release: (numbers) => {
      for (const number of numbers) this.#moments.delete(number)
    },

    /** @param {number} node @param {number} number @param {number} index @param {boolean} hasSleepers */
    state: (node, number, index, hasSleepers) => {
      const moment = this.#moment(number)
      if (moment.isBroken) return
      this.#nodes.get(node)?.committed(moment, index, hasSleepers, (notify) => this.#news.push(notify))
      if (hasSleepers) this.native.reach(node, index)
    },

    /** @param {number} ticket @param {number} number */
    provisional: (ticket, number) => {
      const waiting = this.#provisional.get(ticket)
      this.#provisional.delete(ticket)
      waiting?.(number === 0 ? undefined : this.#moment(number))
    },

    /** @param {number} node @param {any[]} answers */
    answers: (node, answers) => this.#nodes.get(node)?.answered(answers),

    /** @param {number} ticket @param {string | null} error @param {any} answer */
    told: (ticket, error, answer) => {
      const asked = this.#questions.get(ticket)
      this.#questions.delete(ticket)
      if (error === null) asked?.onAnswer(answer)
      else asked?.reject(failure('not_possible', named(error)))
    },

    /** @param {number} node @param {string | null} error */
    opened: (node, error) => {
      this.#nodes.get(node)?.opened(error)
      if (error !== null) this.#forget(node)
    },

    /** @param {number} node @param {string} why */
    stopped: (node, why) => this.#nodes.get(node)?.stoppedBy(why),

    /** The node can no longer perform calls. @param {number} node @param {string} why */
    broken: (node, why) => {
      this.#nodes.get(node)?.stoppedBy(why)
      this.#nodes.get(node)?.close()
    },

    /** @param {number} node */
    closed: (node) => {
      const closed = this.#nodes.get(node)
      // First its subscribers hear the rest.
      this.#news.push(() => closed?.ended())
      this.#forget(node)
    },

    /** @param {number} node @param {string} why */
    waits: (node, why) => this.#nodes.get(node)?.waits(why),
  }
}

module.exports = { realm: new Realm() }
