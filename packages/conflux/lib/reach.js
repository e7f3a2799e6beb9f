'use strict'
// Other rooms: `read` and `also`, with the rules of `reach.rs`.

const { inspect } = require('node:util')
const { GROWTH_MAX, LENGTH_MAX, MESSAGES } = require('../cjs/call-rules')
const { Unfit } = require('../cjs/values')
const { weightOf } = require('./changes')
const { isRoomName, roomMismatch, stateIn } = require('./rooms')
const { needsScript } = require('./script-only')
const { namedCopy } = require('./weight')

/** The number of rooms that one call or view may reach, including its own. */
const ROOMS_MAX = 16

/** @typedef {InstanceType<typeof import('./editions').Editions>['all'][number]} Edition */

/** @param {unknown} value */
const show = (value) => inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 80 })

/** The rooms that one call or view reaches. */
class Reach {
  /** The weight of all arguments that `also` has copied. */
  #weight = 0
  /** The other rooms, in the order in which they were reached. @type {string[]} */
  rooms = []
  /** The methods that `also` has queued. @type {{ room: string, name: string, args: any[] }[]} */
  queue = []
  #edition
  #whole
  #own

  /** @param {Edition} edition @param {any} whole the state of all rooms @param {string | null} own */
  constructor(edition, whole, own) {
    this.#edition = edition
    this.#whole = whole
    this.#own = own
  }

  /** Refuses all later uses, because the function may have kept its context. */
  end() {
    this.#whole = undefined
  }

  /** @param {'read' | 'also'} name @param {any} room @param {string} [called] the function that `also` queues @returns {string} */
  #add(name, room, called) {
    if (typeof room !== 'string' || !room.isWellFormed())
      throw new TypeError(`${name} ${MESSAGES.wrongRoom(show(room))}`)
    const why = this.#obstacle(room, called)
    if (why !== undefined) throw new TypeError(`${name}: ${why}`)
    if (room !== this.#own && !this.rooms.includes(room)) this.rooms.push(room)
    return room
  }

  /** @param {string} room @param {string | undefined} called */
  #obstacle(room, called) {
    if (this.#own === null) return 'the container has no rooms'
    if (this.#whole === undefined) return MESSAGES.keptContext()
    if (!isRoomName(room))
      return `a room's name must have 1 to 128 bytes, and no control character or reserved prefix, got ${show(room)}`
    if (this.rooms.length + 1 >= ROOMS_MAX && room !== this.#own && !this.rooms.includes(room)) {
      return `a call or a view may reach ${ROOMS_MAX} rooms, and ${JSON.stringify(room)} would be one more`
    }
    if (called !== undefined && (room === this.#own || this.queue.some((queued) => queued.room === room))) {
      if (this.#edition.in(room).container.isMutation(called))
        return needsScript(`a further mutation in the room ${JSON.stringify(room)}`)
      return `a call runs at most one function in each room, and ${JSON.stringify(room)} has one already`
    }
    return roomMismatch(this.#edition.container, room)
  }

  /** @param {unknown} name */
  read = (name) => {
    const room = this.#add('read', name)
    const part = this.#edition.in(room)
    return part.completed(stateIn(this.#whole, room, part.initial))
  }

  /** @param {unknown} room @param {unknown} name @param {unknown} [args] */
  also = (room, name, args = []) => {
    if (typeof name !== 'string' || !name.isWellFormed() || !Array.isArray(args)) {
      throw new TypeError(`also ${MESSAGES.wrongAlso(show(name), show(args))}`)
    }
    try {
      const copy = namedCopy(args, 'args', 'the array of arguments for also')
      this.#weight += weightOf(copy, Infinity)
      if (this.#weight > GROWTH_MAX)
        throw new RangeError(MESSAGES.endlessValue('the queue of also', LENGTH_MAX))
      this.queue.push({ room: this.#add('also', room, name), name, args: copy })
    } catch (error) {
      throw error instanceof Unfit ? new TypeError(`also got ${error.message}`) : error
    }
  }
}

module.exports = { Reach }
