// Plays the card game. Pages open tables and leave them again. Meanwhile two people play a game, and one plays against a bot.
import * as app from '../app.js'
import { expectView, expectVisit, forEach, openPage, range, read, until } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { receive } from './receiver.mjs'
import { count, expectEqual } from './report.mjs'

/** @typedef {import('./cluster.mjs').Page} Page */

const LOBBY = 'lobby'
/** The release fa43cd89 runs the game's first version, which has one container for all rooms. */
const [lobbyKind, tableKind, PREFIX] =
  app.rooms === true ? [app, app, ''] : [app.rooms.lobby, app.rooms.table, 'table/']
/** The game closes a table that was idle for ten minutes. */
const IDLE_MS = 540_000
/** A person leaves a game that has lasted this many moves, which ends it too. */
const MOVES_MAX = 60

const receiver = await receive(() => 204)
const pages = await Promise.all(range(6).map(() => openPage()))
pages[0].client.view('lobby', [], { room: LOBBY })
let seats = new Outcomes()
let number = 0
let begun = performance.now()

export const method = 'sit'

/** @param {object} rooms */
export const sizeOf = (rooms) => Object.keys(rooms).length

/** @param {number} tables */
export const grow = (tables) =>
  forEach(range(tables), () => {
    const page = pages[(number += 1) % pages.length]
    const room = `${PREFIX}table-${number}`
    return seats.add(`${room} ${page.caller}`, page.perform('sit', [`Player ${number % pages.length}`], room))
  })

/** @param {Record<string, any>} rooms */
export function check(rooms) {
  if (performance.now() - begun > IDLE_MS)
    throw new Error('the first tables will close before the last are open: pass a smaller --size')
  seats.check(
    Object.entries(rooms).flatMap(([room, { seats: taken = [] }]) =>
      taken.map((/** @type {any} */ { id }) => `${room} ${id}`),
    ),
  )
}

export async function atPeak() {
  await Promise.all([playGame(pages.slice(0, 2)), playGame(pages.slice(2, 3))])
  await until('every table has told the lobby', async () => {
    const { state } = await read()
    const open = Object.values(state).filter(({ outbox = {} }) => Object.keys(outbox).length > 0).length
    if (open > 0) return open
    for (const { room, players } of state[LOBBY].tables) {
      expectEqual(
        `the lobby's players of ${room}`,
        players,
        state[PREFIX + room]?.seats.map((/** @type {any} */ { name }) => name),
      )
    }
    return true
  })
  await expectView(pages[0], lobbyKind.views, 'lobby', LOBBY)
}

/**
 * Plays at a new table until a game has a result that the receiver saved. One person alone gets a bot, and leaves after its first move,
 * which the timer makes. Each step starts from the state, because a restore may undo any call.
 *
 * @param {Page[]} people
 */
async function playGame(people) {
  const room = `${PREFIX}game-${(number += 1)}`
  const tables = people.map(({ client }) => client.view('table', [], { room }))
  let moves = 0
  const isBotGame = people.length === 1
  await until(`the game at ${room} is over`, async () => {
    const { state } = await read(room)
    const { game, result } = state
    expectEqual(`the invariant of ${room}`, tableKind.invariant(state), true)
    const absent = people.find(
      ({ caller }) => !state.seats.some((/** @type {any} */ { id }) => id === caller),
    )
    if (result?.delivery === 'saved') {
      expectEqual(`the scores that the receiver got from ${room}`, receiver.effects.get(result.id)?.data, {
        scores: result.scores,
      })
      return true
    }
    if (result) return result.delivery
    if (game && isBotGame && game.last.name === 'Ada') {
      count('moves of bots')
      await people[0].perform('leave', [], room)
      return true
    }
    if (game && moves > MOVES_MAX) await people[0].perform('leave', [], room)
    else if (game) await move()
    else if (absent) await absent.perform('sit', ['Anna'], room)
    else await people[0].perform(state.seats.length < 2 ? 'addBot' : 'deal', [], room)
    return { moves, seats: state.seats.length, game: game?.last }
  })
  if (!isBotGame) await Promise.all(people.map((page) => expectView(page, tableKind.views, 'table', room)))
  for (const table of tables) table.close()
  count('games')

  /** Makes a few moves from what the pages show. */
  async function move() {
    for (const nth of range(8 * people.length).map((turn) => turn % people.length)) {
      const table = tables[nth].get()
      if (!table?.game || !table.seats.some((/** @type {any} */ seat) => seat.isMe && seat.hasTurn)) continue
      const { top, suit, hasDrawn } = table.game
      const card = table.hand.find(
        (/** @type {string} */ one) =>
          one.endsWith(suit) || ['8', top.slice(0, -1)].includes(one.slice(0, -1)),
      )
      await (card
        ? people[nth].perform('play', [card, 'S'], room)
        : people[nth].perform(hasDrawn ? 'pass' : 'draw', [], room))
      moves += 1
    }
  }
}

/** @param {Record<string, any>} rooms */
export function drain(rooms) {
  const taken = Object.entries(rooms).flatMap(([room, state]) =>
    pages
      .filter(({ caller }) => state.seats?.some((/** @type {any} */ { id }) => id === caller))
      .map((page) => ({ room, page })),
  )
  return forEach(taken, ({ room, page }) => page.perform('leave', [], room))
}

export async function drained() {
  seats = new Outcomes()
  begun = performance.now()
  await expectView(pages[0], lobbyKind.views, 'lobby', LOBBY)
}

export const healed = () => expectVisit('table', `${PREFIX}table-${number}`)
