'use strict'
// Kinds of room: a container for each. The part of a room's name before the first `/` selects it.

const { inspect } = require('node:util')
const { MESSAGES } = require('../cjs/call-rules')
const { InvalidResult, kindsOf, readSorted } = require('../cjs/exports')
const { Broken, Container } = require('./container')
const { thrownText } = require('./error')
const { withoutSchedule } = require('./mutations')
const { RoomMap } = require('./room-map')
const { inRoom, isRoomName, kindOf } = require('./rooms')
const { refuseGuards } = require('./script-only')

/** @param {unknown} value */
const show = (value) => inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 80 })

/** The containers of an application with kinds. It has those properties of a `Container` that concern all rooms. */
class Kinds {
  hasRooms = true
  #sortRoom

  /** @param {any} options as `checkContainer` has checked them @param {(text: string) => void} refuse takes a mistake that no call would reveal */
  constructor(options, refuse) {
    const listed = /** @type {[string, any][]} */ (kindsOf(options))
    this.kinds = new Map(
      listed.map(([name, definition]) => [name, new Container({ ...definition, rooms: true }, refuse)]),
    )
    for (const [name, { invariantOfAll }] of listed) {
      if (invariantOfAll !== undefined) refuse(MESSAGES.invariantInKind(name))
    }
    refuseGuards(options, refuse)
    const all = [...this.kinds.values()]
    this.hasMutations = all.some(({ hasMutations }) => hasMutations)
    /** @type {number} */
    this.version = options.version ?? Math.max(...all.map(({ version }) => version))
    const functions =
      options.code ?? [...this.kinds].map(([name, { code }]) => `kind ${name}: ${code}`).join('\n')
    this.code = `${this.hasMutations ? 'mutations, ' : ''}kinds, version ${this.version}\n${functions}`
    this.names = [...new Set(all.flatMap(({ names }) => names))]
    this.obstacleToUsers = all.every(({ obstacleToUsers }) => obstacleToUsers !== undefined)
      ? `no kind of room does: ${all[0].obstacleToUsers}`
      : undefined
    this.#sortRoom = options.sortRoom
  }

  /** @param {string} name */
  has(name) {
    return this.names.includes(name)
  }

  /** Returns the rooms of a container without kinds under their new names. Throws `Broken` if that fails. @param {InstanceType<typeof RoomMap>} rooms */
  sorted(rooms) {
    const sortRoom = this.#sortRoom
    if (sortRoom === undefined) return rooms
    return rooms.names().reduce(
      (sorted, room) =>
        inRoom(room, () => {
          let name
          try {
            name = readSorted(sortRoom(room, withoutSchedule(rooms.get(room))), { show })
          } catch (error) {
            throw new Broken(
              error instanceof InvalidResult ? `sortRoom ${error.message}` : `sortRoom: ${thrownText(error)}`,
            )
          }
          if (name === null) return sorted
          if (!isRoomName(name))
            throw new Broken(`sortRoom returned ${show(name)}, which is not a valid name for a room`)
          if (sorted.get(name) !== undefined)
            throw new Broken(`sortRoom returned ${JSON.stringify(name)} for two rooms`)
          return sorted.with(name, rooms.get(room))
        }),
      new RoomMap(),
    )
  }

  /** Throws `Broken` unless each room has a kind. @param {string[]} rooms @param {boolean} isSorting */
  checkRooms(rooms, isSorting) {
    const [first, ...others] = rooms.filter((room) => !this.kinds.has(kindOf(room)))
    if (first === undefined) return
    const advice = isSorting
      ? 'give each room a name of the form KIND/ID in `sortRoom`'
      : 'keep the kind until its rooms have ended'
    throw new Broken(
      `the new code has no kind for the room ${JSON.stringify(first)}${others.length > 0 ? `, nor for ${others.length} more` : ''}: ${advice}`,
    )
  }
}

module.exports = { Kinds }
