// One table: its seats, its game, and its reports to the lobby.

import type { Context, ViewContext, World } from 'conflux'
import type { Listing } from './lobby.ts'
import {
  DECK,
  LOBBY,
  NAME_LENGTH_MAX,
  SEATS_MAX,
  SUITS,
  fits,
  isEight,
  isTableName,
  penalty,
  shuffled,
  sorted,
  suitOf,
} from './rules.ts'
import type { Card, Suit } from './rules.ts'

const TURN_MS = 30_000
const AWAY_TURN_MS = 4_000
const BOT_TURN_MS = 1_000
/** A game is abandoned after this many rounds in which all people missed their turns. */
const MISSED_ROUNDS_MAX = 5
/** A table without a game closes after this time. */
const IDLE_MS = 600_000
const WEBHOOK_MS = 86_400_000
const BOT_NAMES = ['Ada', 'Alan', 'Grace', 'Edsger']

type Seat = { id: string; name: string; isBot: boolean; isAway: boolean; wins: number; hand: Card[] }
/** `until` is on the cluster's monotonic clock. `endsAt` is the same moment on the wall clock, for the page. */
type Turn = { player: string; hasDrawn: boolean; ms: number; until: number; endsAt: number }
type Move = {
  name: string
  did: 'dealt' | 'played' | 'drew' | 'passed' | 'missed' | 'left'
  card: Card | null
}
type Game = { stock: Card[]; pile: Card[]; suit: Suit; turn: Turn; missed: number; last: Move }
type Score = { id: string; name: string; points: number; isWinner: boolean }
/** `id` is that of the webhook's effect. */
type Result = { id: string; scores: Score[]; delivery: 'pending' | 'saved' | 'failed' }

export type State = {
  /** The room's name without the kind. A reducer does not get it, so the first player's action brings it. */
  room: string
  seats: Seat[]
  game: Game | null
  result: Result | null
  closesAt: number
  /** The users who have this room open. */
  here: string[]
  /** The last listing that was sent to the lobby. */
  listed: Listing | null
  outbox: Record<string, { run: string; args: object; method: string; until?: number }>
}

type Action =
  | { type: 'SAT'; room: string; id: string; name: string; isBot: boolean }
  | { type: 'LEFT'; id: string }
  | { type: 'DEALT'; name: string; deck: Card[] }
  | { type: 'PLAYED'; card: Card; suit: Suit }
  | { type: 'DREW' | 'PASSED' | 'MISSED' | 'CLOSED' }
  | { type: 'PRESENCE'; arrived: string[]; left: string[] }
  | { type: 'DELIVERED'; id: string; error: string | null }

export const version = 2
export const initialState: State = {
  room: '',
  seats: [],
  game: null,
  result: null,
  closesAt: 0,
  here: [],
  listed: null,
  outbox: {},
}
/** Version 1 also had the field of the lobby. */
export const migrate = ({ tables: _, ...state }: State & { tables?: unknown }): State => state

// Users may call these methods, with any arguments.
export const methods = {
  /** Takes a seat. The first player creates the table. */
  sit(context: Context<State>, name: string): Action | null {
    const { state, caller, reject } = context
    const room = context.room!.slice('table/'.length)
    if (caller === null) return reject('Only a user can take a seat.')
    if (!isTableName(room)) return reject('There is no such table.')
    if (seatOf(state, caller)) return null
    if (typeof name !== 'string' || name.trim() === '' || name.length > NAME_LENGTH_MAX)
      return reject(`A name has 1 to ${NAME_LENGTH_MAX} characters.`)
    requireFreeSeat(context)
    return { type: 'SAT', room, id: caller, name: name.trim(), isBot: false }
  },

  addBot(context: Context<State>): Action {
    const { state, uuid } = context
    ownSeat(context)
    requireFreeSeat(context)
    const name = BOT_NAMES.find((one) => !state.seats.some((seat) => seat.isBot && seat.name === one))!
    return { type: 'SAT', room: state.room, id: uuid(), name, isBot: true }
  },

  leave: (context: Context<State>): Action => ({ type: 'LEFT', id: ownSeat(context).id }),

  deal(context: Context<State>): Action {
    const { state, random, reject } = context
    const { name } = ownSeat(context)
    if (state.game) return reject('The game has already started.')
    if (state.seats.length < 2) return reject('A game needs two players.')
    return { type: 'DEALT', name, deck: shuffled(DECK, random) }
  },

  /** `suit` counts only for an eight. */
  play(context: Context<State>, card: Card, suit: Suit): Action {
    const game = ownTurn(context)
    if (!ownSeat(context).hand.includes(card)) return context.reject('You do not have that card.')
    if (!fits(card, topOf(game), game.suit))
      return context.reject('Match the suit or the rank, or play an eight.')
    if (isEight(card) && !SUITS.includes(suit)) return context.reject('Choose a suit for your eight.')
    return { type: 'PLAYED', card, suit: isEight(card) ? suit : suitOf(card) }
  },

  draw: (context: Context<State>): Action =>
    ownTurn(context).turn.hasDrawn ? context.reject('You have already drawn.') : { type: 'DREW' },

  pass: (context: Context<State>): Action =>
    ownTurn(context).turn.hasDrawn ? { type: 'PASSED' } : context.reject('Draw a card first.'),
}

// Only the cluster and operators may call these methods.
export const internal = {
  /** Closes an idle table, ends a turn that took too long, or moves for a bot. */
  timeout({ state, elapsed }: Context<State>): Action | null {
    if (elapsed < (wake(state)?.at ?? Infinity)) return null
    if (!state.game) return { type: 'CLOSED' }
    const seat = seatOf(state, state.game.turn.player)!
    return seat.isBot ? botMove(state.game, seat.hand) : { type: 'MISSED' }
  },

  presence: (_: Context<State>, arrived: string[], left: string[]): Action => ({
    type: 'PRESENCE',
    arrived,
    left,
  }),

  delivered: (_: Context<State>, id: string, { error }: { error?: string }): Action => ({
    type: 'DELIVERED',
    id,
    error: error ?? null,
  }),
}

// Users see these values, and nothing else of the state.
export const views = {
  table({ state, caller }: ViewContext<State>) {
    const { seats, game, result, here } = state
    return {
      seats: seats.map(({ id, name, isBot, isAway, wins, hand }) => ({
        name,
        isBot,
        isAway,
        wins,
        cards: hand.length,
        isMe: id === caller,
        hasTurn: id === game?.turn.player,
      })),
      hand: sorted(seatOf(state, caller)?.hand ?? []),
      spectators: here.filter((id) => !seatOf(state, id)).length,
      game: game && {
        top: topOf(game),
        suit: game.suit,
        stock: game.stock.length,
        last: game.last,
        hasDrawn: game.turn.hasDrawn,
        turnMs: game.turn.ms,
        turnEndsAt: game.turn.endsAt,
      },
      result: result && {
        scores: result.scores.map(({ id, ...score }) => ({ ...score, isMe: id === caller })),
        delivery: result.delivery,
      },
    }
  },
}

export function wake({ seats, game, closesAt }: State) {
  return seats.length > 0 ? { at: game?.turn.until ?? closesAt, method: 'timeout' } : null
}

export const present = ({ here }: State) => here
export const effects = ({ outbox }: State) => outbox
/** The leader removes an empty room once its last effect is done. */
export const ended = ({ seats }: State) => seats.length === 0

export function reduce(state: State, action: Action, world: World) {
  switch (action.type) {
    case 'SAT':
      state.room = action.room
      state.seats.push({
        id: action.id,
        name: action.name,
        isBot: action.isBot,
        isAway: false,
        wins: 0,
        hand: [],
      })
      state.closesAt = world.elapsed + IDLE_MS
      break
    case 'LEFT':
      removePlayer(state, seatOf(state, action.id)!, world)
      break
    case 'DEALT':
      startGame(state, action.name, [...action.deck], world)
      break
    case 'PLAYED':
    case 'DREW':
    case 'PASSED':
    case 'MISSED':
      move(state, state.game!, action, world)
      break
    case 'CLOSED':
      state.seats = []
      break
    case 'PRESENCE':
      state.here = [...new Set([...state.here, ...action.arrived])].filter((id) => !action.left.includes(id))
      for (const seat of state.seats) {
        if (action.arrived.includes(seat.id)) setAway(state, seat, false, world)
        if (action.left.includes(seat.id)) setAway(state, seat, true, world)
      }
      break
    case 'DELIVERED':
      delete state.outbox[action.id]
      if (state.result?.id === action.id) state.result.delivery = action.error === null ? 'saved' : 'failed'
  }
  // A seat is kept for an absent player only during a game, and bots do not stay alone.
  if (!state.game && state.seats.some((seat) => seat.isAway))
    state.seats = state.seats.filter((seat) => !seat.isAway)
  if (state.seats.every((seat) => seat.isBot)) Object.assign(state, { seats: [], result: null })
  updateLobby(state, world)
}

function startGame(state: State, name: string, deck: Card[], world: World) {
  for (const seat of state.seats) seat.hand = deck.splice(0, state.seats.length === 2 ? 7 : 5)
  const pile = deck.splice(
    deck.findIndex((card) => !isEight(card)),
    1,
  )
  const first = state.seats[Math.floor(world.random() * state.seats.length)]
  state.game = {
    stock: deck,
    pile,
    suit: suitOf(pile[0]),
    turn: turnOf(first, false, world),
    missed: 0,
    last: { name, did: 'dealt', card: null },
  }
  state.result = null
}

function move(state: State, game: Game, action: Action, world: World) {
  const seat = seatOf(state, game.turn.player)!
  if (!seat.isBot) game.missed = action.type === 'MISSED' ? game.missed + 1 : 0
  if (action.type === 'PLAYED') {
    seat.hand.splice(seat.hand.indexOf(action.card), 1)
    game.pile.push(action.card)
    game.suit = action.suit
    game.last = { name: seat.name, did: 'played', card: action.card }
    if (seat.hand.length === 0) return finishGame(state, seat, world)
  } else {
    if (!game.turn.hasDrawn) {
      if (game.stock.length === 0)
        game.stock = shuffled(game.pile.splice(0, game.pile.length - 1), world.random)
      seat.hand.push(...game.stock.splice(0, 1))
    }
    game.last = {
      name: seat.name,
      did: action.type === 'DREW' ? 'drew' : action.type === 'PASSED' ? 'passed' : 'missed',
      card: null,
    }
    if (game.missed >= MISSED_ROUNDS_MAX * people(state).length) return finishGame(state, null, world)
  }
  game.turn =
    action.type === 'DREW' ? turnOf(seat, true, world) : turnOf(seatAfter(state, seat), false, world)
}

function removePlayer(state: State, seat: Seat, world: World) {
  const { game, seats } = state
  const next = seatAfter(state, seat)
  seats.splice(
    seats.findIndex(({ id }) => id === seat.id),
    1,
  )
  if (!game) return
  game.stock = shuffled([...game.stock, ...seat.hand], world.random)
  game.last = { name: seat.name, did: 'left', card: null }
  if (game.turn.player === seat.id) game.turn = turnOf(next, false, world)
  if (people(state).length === 0) finishGame(state, null, world)
  else if (seats.length === 1) finishGame(state, seats[0], world)
}

function setAway({ game }: State, seat: Seat, isAway: boolean, world: World) {
  if (seat.isAway === isAway) return
  seat.isAway = isAway
  if (game?.turn.player === seat.id) game.turn = turnOf(seat, game.turn.hasDrawn, world)
}

/** The action that ends the game also opens the webhook's effect, so neither commits without the other. */
function finishGame(state: State, winner: Seat | null, { uuid, elapsed }: World) {
  const id = uuid()
  const scores = () =>
    state.seats.map((seat) => ({
      id: seat.id,
      name: seat.name,
      points: penalty(seat.hand),
      isWinner: seat.id === winner?.id,
    }))
  state.result = { id, scores: scores(), delivery: 'pending' }
  state.outbox[id] = {
    run: 'result',
    args: { scores: scores() },
    method: 'delivered',
    until: elapsed + WEBHOOK_MS,
  }
  if (winner) winner.wins += 1
  for (const seat of state.seats) seat.hand = []
  state.game = null
  state.closesAt = elapsed + IDLE_MS
}

/** Effects run in no order, so a table sends its next listing only after the previous one was delivered. */
function updateLobby(state: State, { uuid }: World) {
  const listing = () =>
    state.seats.length > 0
      ? { players: state.seats.map(({ name }) => name), isPlaying: state.game !== null }
      : null
  const text = (one: Listing | null) => JSON.stringify(one && [one.players, one.isPlaying])
  if (text(listing()) === text(state.listed) || Object.values(state.outbox).some(({ run }) => run === 'room'))
    return
  state.listed = listing()
  state.outbox[uuid()] = {
    run: 'room',
    args: { room: LOBBY, method: 'list', args: [state.room, listing()] },
    method: 'delivered',
  }
}

/** A bot saves its eights, and then asks for its longest suit. */
function botMove(game: Game, hand: Card[]): Action {
  const fitting = hand.filter((card) => fits(card, topOf(game), game.suit))
  const card = fitting.find((one) => !isEight(one)) ?? fitting.at(0)
  if (!card) return { type: game.turn.hasDrawn ? 'PASSED' : 'DREW' }
  const count = (suit: Suit) => hand.filter((one) => !isEight(one) && suitOf(one) === suit).length
  return {
    type: 'PLAYED',
    card,
    suit: isEight(card)
      ? SUITS.reduce((best, suit) => (count(suit) > count(best) ? suit : best))
      : suitOf(card),
  }
}

function turnOf({ id, isBot, isAway }: Seat, hasDrawn: boolean, { elapsed, time }: World): Turn {
  const ms = isBot ? BOT_TURN_MS : isAway ? AWAY_TURN_MS : TURN_MS
  return { player: id, hasDrawn, ms, until: elapsed + ms, endsAt: time + ms }
}

const seatOf = ({ seats }: State, id: string | null) => seats.find((seat) => seat.id === id)
const seatAfter = ({ seats }: State, { id }: Seat) =>
  seats[(seats.findIndex((seat) => seat.id === id) + 1) % seats.length]
const people = ({ seats }: State) => seats.filter((seat) => !seat.isBot)
const topOf = ({ pile }: Game) => pile[pile.length - 1]

const ownSeat = ({ state, caller, reject }: Context<State>) =>
  seatOf(state, caller) ?? reject('You have no seat at this table.')
const ownTurn = ({ state: { game }, caller, reject }: Context<State>) =>
  game?.turn.player === caller ? game : reject('It is not your turn.')

function requireFreeSeat({ state, reject }: Context<State>) {
  if (state.game) reject('Wait for the end of this game.')
  if (state.seats.length >= SEATS_MAX) reject('This table is full.')
}

// The remaining exports are for `conflux sim`.

export function invariant(state: State) {
  const { seats, game } = state
  if (seats.length > SEATS_MAX) return `${seats.length} players share ${SEATS_MAX} seats`
  if (new Set(seats.map(({ id }) => id)).size < seats.length) return 'a player has two seats'
  if (!game) return true
  if (seats.length < 2 || people(state).length === 0) return 'a game continues without enough players'
  if (!seatOf(state, game.turn.player)) return 'the turn belongs to no player'
  const cards = [...game.stock, ...game.pile, ...seats.flatMap(({ hand }) => hand)]
  return (
    (cards.length === DECK.length && sorted(cards).length === DECK.length) || 'a card was lost or duplicated'
  )
}

/** A random card is rarely playable, so bots make most of the valid plays. */
export function sample({ random }: { random: () => number }) {
  const pick = <Item>(items: readonly Item[]) => items[Math.floor(random() * items.length)]
  if (random() < 0.03) return ['leave']
  const sit = ['sit', pick(['Anna', 'Ben', 'Cleo'])]
  const play = ['play', pick(DECK), pick(SUITS)]
  return pick([sit, sit, ['addBot'], ['deal'], ['deal'], play, play, ['draw'], ['pass']])
}

/** Deals all cards that the caller cannot see again. The simulation reports a leak if the caller can tell the difference. */
export function disguise({ seats, game }: State, caller: string, random: () => number) {
  if (!game) return
  const others = seats.filter(({ id }) => id !== caller)
  const hidden = shuffled([...game.stock, ...others.flatMap(({ hand }) => hand)], random)
  for (const seat of others) seat.hand = hidden.splice(0, seat.hand.length)
  game.stock = hidden
}
