'use strict'
// The access table of `conflux/testing`: it repeats each request of a test's users as every other user, and records who gets through.

const { AccessLine, GUEST, STRANGER } = require('./access-line')
const { fieldsOf, stringsIn } = require('./access-value')
const { checkNames, failure, wrong } = require('./error')

/** @typedef {import('./server-context').User} User */
/** @typedef {import('./access-line').Outcome} Outcome */
/** @typedef {{ isCall: boolean, room: string | undefined, name: string, args: unknown[] }} Request */
/** @typedef {{ kind: string | null, methods: string[], views: string[] }} Names */

/** Returns a user whom the test does not know. @param {string} issuer the part of an id before its colon @returns {User} */
const strangerFrom = (issuer) => ({ caller: `${issuer}:stranger`, claims: {} })

/** The users who take part in every trial, although the test does not know them. @type {[string, User][]} */
const OUTSIDERS = [
  [STRANGER, strangerFrom('user')],
  [GUEST, strangerFrom('guest')],
]

/** @param {string | null | undefined} place a room or a kind @param {{ name: string, isCall: boolean }} request */
const titleOf = (place, { name, isCall }) => `${place ? `${place} ` : ''}${name}${isCall ? '()' : ''}`

/** @param {string | null} kind @param {string | undefined} room */
const isOfKind = (kind, room) => kind === null || room?.split('/')[0] === kind

/** @param {{ message: string, data?: unknown }} rejection */
const rejectionText = ({ message, data }) =>
  JSON.stringify(message) + ((data ?? null) === null ? '' : ` ${JSON.stringify(data)}`)

/** Returns a number that grows with what a user has got. @param {Outcome} outcome */
const reachOf = ({ isThrough, fields }) => Number(isThrough) + (fields?.size ?? 0)

class AccessTable {
  #operator
  /** All users by their names in the table. @type {Map<string, User>} */
  #users = new Map(OUTSIDERS)
  /** The issuers of the strangers. The table has one name for them all. */
  #issuers = new Set(['user'])
  /** The requests that users have made, by their JSON. @type {Map<string, Request>} */
  #requests = new Map()
  /** The JSON of the requests that were tried since the state, the time or the users last changed. @type {Set<string>} */
  #tried = new Set()
  /** @type {Map<string, { request: Request, line: InstanceType<typeof AccessLine> }>} */
  #lines = new Map()
  /** The names of the users, and the strings in their calls. A key that equals one of them is not a field. @type {Set<string>} */
  #data = new Set()
  /** The rejections, each with whether the stranger has got it. @type {Map<string, boolean>} */
  #rejections = new Map()

  /** @param {InstanceType<typeof import('./server-context').Operator>} operator */
  constructor(operator) {
    this.#operator = operator
  }

  /** Adds a user of the test. Until now, that user could do what a stranger could. @param {User} user */
  addUser(user) {
    const json = JSON.stringify(user)
    if ([...this.#users.values()].some((known) => JSON.stringify(known) === json)) return
    const name = this.#users.has(user.caller) ? `${user.caller}${JSON.stringify(user.claims)}` : user.caller
    this.#users.set(name, user)
    this.#data.add(user.caller)
    const issuer = /^([^:]+):/.exec(user.caller)?.[1]
    if (issuer !== undefined && issuer !== 'guest') this.#issuers.add(issuer)
    for (const { line } of this.#lines.values()) line.addLikeStranger(name)
    this.#tried.clear()
  }

  /** Notes that the state or the time may have changed. */
  noteChange() {
    this.#tried.clear()
  }

  /** Tries a request as all users, and remembers it for the end. @param {Request} request */
  async record(request) {
    this.#requests.set(JSON.stringify(request), request)
    if (request.isCall) for (const text of stringsIn(request.args)) this.#data.add(text)
    await this.#tryAsAll(request)
  }

  /** Returns the text of the table. @param {string[] | null} rooms the rooms that exist @param {{ open?: string[] }} options */
  async text(rooms, options) {
    checkNames('access', options, ['open'])
    const { open = [] } = options
    /** @type {Names[]} */
    const kinds = await this.#operator.run({ verb: 'names' })
    checkOpen(open, kinds)

    for (const request of this.#requests.values()) await this.#tryAsAll(request)
    const untested = []
    // A kind without views admits no users.
    for (const { kind, methods, views } of kinds.filter((it) => it.views.length > 0)) {
      const roomsOfKind = rooms === null ? [undefined] : rooms.filter((room) => isOfKind(kind, room))
      const calls = methods.map((name) => ({ name, isCall: true }))
      for (const entry of [...calls, ...views.map((name) => ({ name, isCall: false }))]) {
        if (await this.#isUntested(kind, roomsOfKind, entry)) untested.push(titleOf(kind, entry))
      }
    }

    const text = this.#format(untested)
    this.#checkOutsiders(open, kinds, text)
    return text
  }

  /**
   * Returns whether no user has got through a method or a view. If the test has never asked for it, it is first tried without arguments.
   *
   * @param {string | null} kind @param {(string | undefined)[]} rooms @param {{ name: string, isCall: boolean }} entry
   */
  async #isUntested(kind, rooms, { name, isCall }) {
    const isIt = (/** @type {Request} */ request) =>
      request.name === name && request.isCall === isCall && isOfKind(kind, request.room)
    if (isCall) {
      // Any room shows whether the method is internal.
      const room = rooms.length > 0 ? rooms[0] : (kind ?? 'any')
      const { isInternal } = await this.#try({ isCall, room, name, args: [] }, OUTSIDERS[0][1])
      if (isInternal) return false
    }
    if (![...this.#requests.values()].some(isIt)) {
      for (const room of rooms) await this.#tryAsAll({ isCall, room, name, args: [] })
    }
    // A query without a room succeeds only if no other kind has a view of that name.
    const isItWithoutRoom = (/** @type {Request} */ request) =>
      request.name === name && !request.isCall && !isCall && request.room === undefined
    return ![...this.#lines.values()].some(
      ({ request, line }) => (isIt(request) || isItWithoutRoom(request)) && line.admitsAnybody(),
    )
  }

  /** @param {Request} request */
  async #tryAsAll(request) {
    const json = JSON.stringify(request)
    if (this.#tried.has(json)) return
    this.#tried.add(json)
    const strangers = Array.from(
      this.#issuers,
      (issuer) => /** @type {const} */ ([STRANGER, strangerFrom(issuer)]),
    )
    const others = [...this.#users].filter(([name]) => name !== STRANGER)
    const trials = await Promise.all(
      [...strangers, ...others].map(async ([name, user]) => ({
        name,
        outcome: await this.#try(request, user),
      })),
    )
    /** @type {Map<string, Outcome>} */
    const outcomes = new Map()
    // Among the strangers, the one who gets most counts.
    for (const { name, outcome } of trials) {
      const known = outcomes.get(name)
      if (known === undefined || reachOf(outcome) > reachOf(known)) outcomes.set(name, outcome)
    }

    const title = titleOf(request.room, request)
    const entry = this.#lines.get(title) ?? { request, line: new AccessLine() }
    this.#lines.set(title, entry)
    entry.line.add(JSON.stringify(request.args), outcomes)
    for (const { name, outcome } of trials) {
      const { rejection } = outcome
      if (rejection !== undefined)
        this.#rejections.set(rejection, this.#rejections.get(rejection) || name === STRANGER)
    }
  }

  /** @param {Request} request @param {User} user @returns {Promise<Outcome>} */
  async #try({ isCall, room, name, args }, user) {
    try {
      const answer = await this.#operator.run({ verb: isCall ? 'try' : 'query', user, room, name, args })
      if (!isCall) {
        const fields = fieldsOf(answer, this.#data)
        return { isThrough: fields.size > 0, fields }
      }
      return {
        isThrough: answer.outcome === 'changes' || fieldsOf(answer.result, this.#data).size > 0,
        isInternal: answer.outcome === 'internal',
        rejection: answer.outcome === 'rejected' ? rejectionText(answer) : undefined,
      }
    } catch (/** @type {any} */ error) {
      if (error?.code === 'rejected') return { isThrough: false, rejection: rejectionText(error) }
      // The test's own request reports such a mistake. Any other error would leave a silent gap in the table.
      const isMistake = error?.code === 'invalid' || (error?.code === 'failed' && error.reason !== 'behind')
      if (isMistake) return { isThrough: false }
      throw error
    }
  }

  /** @param {string[]} untested */
  #format(untested) {
    const users = [...this.#users.keys()].slice(OUTSIDERS.length).toSorted()
    const titles = [...this.#lines].filter(([, { line }]) => line.admitsAnybody()).map(([title]) => title)
    const width = Math.max(0, ...titles.map((title) => title.length))
    const lines = titles
      .toSorted()
      .map((title) => `${title.padEnd(width)}  ${this.#lines.get(title)?.line.describe(users)}`)
    if (untested.length > 0) lines.push(`untested: ${untested.toSorted().join(', ')}`)
    for (const [heading, isToStranger] of /** @type {const} */ ([
      ['a stranger is told:', true],
      ['others are also told:', false],
    ])) {
      const texts = [...this.#rejections].filter(([, is]) => is === isToStranger).map(([text]) => `  ${text}`)
      if (texts.length > 0) lines.push(heading, ...texts.toSorted())
    }
    return lines.join('\n')
  }

  /** Fails if an outsider has got through a name that is not open. @param {string[]} open @param {Names[]} kinds @param {string} text */
  #checkOutsiders(open, kinds, text) {
    const kindOf = (/** @type {Request} */ { room, name }) =>
      room?.split('/')[0] ?? kinds.find(({ views }) => views.includes(name))?.kind
    const isOpen = (/** @type {Request} */ request) =>
      open.includes(request.name) || open.includes(`${kindOf(request)}.${request.name}`)
    const leaks = [...this.#lines].filter(
      ([, { request, line }]) => line.admitsOutsider() && !isOpen(request),
    )
    if (leaks.length === 0) return
    const titles = leaks.map(([title]) => title).toSorted()
    throw failure(
      'failed',
      `a stranger or a guest gets through ${titles.join(', ')}. Check the caller there, or list the name in the option \`open\`.\n\n${text}`,
    )
  }
}

/** @param {unknown} open @param {Names[]} kinds */
function checkOpen(open, kinds) {
  if (!Array.isArray(open)) return wrong('open', 'must be a list of the names of calls and views')
  const known = new Set(
    kinds.flatMap(({ kind, methods, views }) =>
      [...methods, ...views].flatMap((name) => (kind === null ? [name] : [name, `${kind}.${name}`])),
    ),
  )
  const unknown = open.find((name) => !known.has(name))
  if (unknown !== undefined)
    wrong('open', `has ${JSON.stringify(unknown)}, which is not the name of a call or a view`)
}

module.exports = { AccessTable }
