'use strict'
// The handles through which server functions and tests reach their node. `operations.rs` runs their operations.

const { Unfit, copied } = require('../cjs/values')
const { asJson } = require('./effects')
const { checkNames, failure, wrong } = require('./error')

/** @typedef {(operation: string) => Promise<any>} Ask sends the JSON of an operation, and resolves with the parsed answer */
/** @typedef {{ caller: string, claims: object, address?: string }} User `address` pays for the operations */

/** The maximum length of an operation's JSON. A frame has room for three bytes for each character. */
const LENGTH_MAX = 2 << 20

/** The third argument of `sql` for the reads of the accounts, which do not wait for reports. */
const ACCOUNTS_LANE = Symbol.for('conflux.accounts')

/** @param {string} name @param {unknown} args */
function checkedArguments(name, args) {
  if (typeof name !== 'string') throw failure('invalid', `the name must be a string, not ${typeof name}`)
  if (!Array.isArray(args)) throw failure('invalid', `the arguments of ${name} must be an array`)
  try {
    return copied(args, 'args')
  } catch (error) {
    throw error instanceof Unfit
      ? failure('invalid', `${name} cannot be called with ${error.message}`)
      : error
  }
}

/** @param {string} name @param {unknown} ms */
const checkedTime = (name, ms) =>
  ms === undefined
    ? ms
    : typeof ms === 'number' && ms > 0 && ms < 2 ** 32
      ? Math.ceil(ms)
      : wrong(name, 'must be a number of milliseconds above 0')

/** @param {unknown} name */
const checkedRoom = (name) =>
  typeof name === 'string' ? name : wrong('room', `takes the name of a room, not ${typeof name}`)

class Operator {
  #ask
  /** Gets each value that is published, for a test. @type {((room: string | null, name: string, value: unknown) => void) | undefined} */
  onPublish

  /** @param {Ask} ask */
  constructor(ask) {
    this.#ask = ask
    /** The object `asOperator`. */
    this.handle = this.#operatorIn(undefined)
  }

  /** Resolves with the value of an operation. @param {{ verb: string, name?: string, [field: string]: unknown }} operation */
  async run(operation) {
    const json = JSON.stringify(operation)
    if (json.length > LENGTH_MAX)
      throw failure(
        'invalid',
        `the arguments of ${operation.name} have ${json.length} characters of JSON; at most ${LENGTH_MAX} are allowed`,
      )
    const { value, code, message, ...more } = await this.#ask(json)
    if (code === undefined) return value
    // The stack of a call that is not awaited has no line of the application.
    throw failure(code, message, { ...more, operation: `${operation.verb} ${operation.name ?? ''}`.trim() })
  }

  /** Returns the function `perform` of a handle. @param {User | undefined} user @param {string | undefined} room */
  #performer(user, room) {
    return async (
      /** @type {string} */ name,
      /** @type {unknown} */ args = [],
      /** @type {{ requestId?: string, timeout?: number }} */ options = {},
    ) => {
      checkNames('perform', options, ['requestId', 'timeout'])
      const { requestId, timeout } = options
      if ('requestId' in options && typeof requestId !== 'string')
        wrong('requestId', `must be a string, not ${typeof requestId}`)
      return this.run({
        verb: 'perform',
        user,
        room,
        name,
        args: checkedArguments(name, args),
        requestId,
        ms: checkedTime('timeout', timeout),
      })
    }
  }

  /** Returns the object `asUser`. @param {User} user @param {string} [room] @returns {object} */
  userIn(user, room) {
    return {
      room: (/** @type {string} */ name) => this.userIn(user, checkedRoom(name)),
      perform: this.#performer(user, room),
      query: async (/** @type {string} */ name, /** @type {unknown} */ args = []) =>
        this.run({ verb: 'query', user, room, name, args: checkedArguments(name, args) }),
    }
  }

  /** Yields the names of the rooms in order, and asks for them page by page. @param {string} prefix @returns {AsyncGenerator<string>} */
  async *#rooms(prefix) {
    for (let page = { rooms: [''], more: true }; page.more;) {
      page = await this.run({ verb: 'rooms', name: prefix, args: page.rooms.slice(-1) })
      yield* page.rooms
    }
  }

  /** Resolves with the rows of a statement as objects. @param {unknown} sql @param {unknown} [params] @param {unknown} [lane] */
  async sql(sql, params = {}, lane) {
    if (typeof sql !== 'string') wrong('sql', `takes a statement as a string, not ${typeof sql}`)
    if (typeof params !== 'object' || params === null || Array.isArray(params))
      wrong('sql', 'takes the parameters as an object, as in { status } for :status')
    /** @type {{ columns: string[], rows: unknown[][] }} */
    const { columns, rows } = await this.run({
      verb: lane === ACCOUNTS_LANE ? 'accountsSql' : 'sql',
      name: /** @type {string} */ (sql),
      args: checkedArguments('sql', [params]),
    })
    const repeated = columns.find((name, nth) => columns.indexOf(name) < nth)
    if (repeated !== undefined)
      throw failure('invalid', `two columns of the result are named "${repeated}": rename one with \`as\``)
    return rows.map((row) => Object.fromEntries(columns.map((name, nth) => [name, row[nth]])))
  }

  /** @param {string | undefined} room @returns {object} */
  #operatorIn(room) {
    return Object.freeze({
      room: (/** @type {string} */ name) => this.#operatorIn(checkedRoom(name)),
      as: (/** @type {string} */ caller, claims = {}) => this.userIn(userOf(caller, claims), room),
      perform: this.#performer(undefined, room),
      rooms: (prefix = '') =>
        this.#rooms(
          typeof prefix === 'string'
            ? prefix
            : wrong('rooms', `takes the start of their names, such as 'project/', not ${typeof prefix}`),
        ),
      sql: (/** @type {unknown} */ sql, /** @type {unknown} */ params, /** @type {unknown} */ lane) =>
        this.sql(sql, params, lane),
      state: () => this.run({ verb: 'state', room }),
      publish: async (
        /** @type {string} */ name,
        /** @type {unknown} */ value,
        /** @type {{ ttl?: number }} */ options = {},
      ) => {
        checkNames('publish', options, ['ttl'])
        const args = checkedArguments(name, [value ?? null])
        await this.run({ verb: 'publish', room, name, args, ms: checkedTime('ttl', options.ttl) })
        this.onPublish?.(room ?? null, name, args[0])
      },
    })
  }

  /**
   * Returns the function `publish` of an attempt, and `sent`, which resolves once the node has its last values.
   * While one value is on its way, later ones of the same name replace each other.
   *
   * @param {number} attempt @param {string | null} room
   */
  publisherOf(attempt, room) {
    /** @type {Map<string, unknown[]>} */
    const waiting = new Map()
    let hasWarned = false
    /** @type {Promise<void> | undefined} */
    let sending
    const warn = (/** @type {any} */ error) => {
      if (!hasWarned && error?.code === 'invalid')
        console.error('conflux: publish has failed: %s', error.message)
      hasWarned = true
    }
    const send = async () => {
      for (const [name, args] of waiting) {
        waiting.delete(name)
        await this.run({ verb: 'publish', attempt, room, name, args }).catch(warn)
      }
      sending = undefined
    }
    const publish = (/** @type {string} */ name, /** @type {unknown} */ value) => {
      try {
        const args = checkedArguments(name, [asJson(value) ?? null])
        waiting.set(name, args)
        this.onPublish?.(room, name, args[0])
      } catch (error) {
        // A signal is not worth failing the attempt for.
        return warn(error)
      }
      sending ??= send()
    }
    return { publish, sent: () => sending }
  }

  /** Returns the second argument of `fetch`. @param {User | null} user @param {string} address */
  contextOf(user, address) {
    const as = (/** @type {string} */ caller, claims = {}) =>
      this.userIn({ ...userOf(caller, claims), address })
    return {
      caller: user?.caller ?? null,
      claims: user?.claims ?? null,
      address,
      as,
      asUser: user && this.userIn({ ...user, address }),
      asOperator: this.handle,
    }
  }
}

/** @param {unknown} caller @param {unknown} claims @returns {User} */
function userOf(caller, claims) {
  if (typeof caller !== 'string')
    return wrong(
      'as',
      `takes the id of a user, which is a string, not ${caller === null ? 'null' : typeof caller}`,
    )
  return { caller, claims: checkedArguments('as', [claims])[0] }
}

module.exports = { ACCOUNTS_LANE, Operator, checkedArguments, userOf }
