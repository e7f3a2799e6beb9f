// The rules of the game, written for one room. They run on the nodes. The page imports only their types.
import type { Context, ViewContext, World } from 'conflux'
import { checked } from 'conflux/checked'
import * as v from 'valibot'

type Player = { id: string; name: string; card: string | null }
type State = {
  players: Player[]
  isRevealed: boolean
  online: string[]
  openedAt: number | null
  closesAt: number | null
  isClosed: boolean
}
type Action =
  | { type: 'JOINED'; id: string; name: string; replaces: string | null }
  | { type: 'VOTED'; id: string; card: string }
  | { type: 'PRESENCE_CHANGED'; arrived: string[]; left: string[] }
  | { type: 'REVEALED' | 'RESTARTED' | 'CLOSED' }

const CARDS = ['1', '2', '3', '5', '8', '13', '21', '?']
const PLAYERS_MAX = 24
const EMPTY_ROOM_MS = 10 * 60_000
const ROOM_AGE_MAX_MS = 12 * 3_600_000

// A schema then stops at its first finding, so a huge wrong argument costs little time.
v.setGlobalConfig({ abortEarly: true })

const Name = v.pipe(
  v.string(),
  v.transform((text) => text.replace(/\p{C}/gu, '').trim()),
  v.regex(/^.{1,20}$/u, 'A name has 1 to 20 characters.'),
)

export const initialState: State = {
  players: [],
  isRevealed: false,
  online: [],
  openedAt: null,
  closesAt: null,
  isClosed: false,
}

function requirePlayer({ state, caller, reject }: Context<State>): Player {
  return state.players.find(({ id }) => id === caller) ?? reject('Join the table first.')
}

// Any visitor can call these, with any arguments, so `checked` gives each one a schema. The nodes have verified `caller` and `claims`.
export const methods = {
  join: checked([Name], ({ state, caller, claims, reject }: Context<State>, name): Action => {
    if (caller === null) return reject('Only a user can join.')
    if (state.players.some(({ id }) => id === caller)) reject('You have already joined.')
    // A guest who has signed in replaces their earlier self. At a full table, a newcomer replaces a player who is away.
    let replaces = state.players.find(({ id }) => id === claims?.conflux_guest)?.id ?? null
    if (state.players.length >= PLAYERS_MAX)
      replaces ??=
        state.players.find(({ id }) => !state.online.includes(id))?.id ?? reject('The table is full.')
    if (state.players.some((player) => player.name === name && player.id !== replaces))
      reject('That name is taken.')
    return { type: 'JOINED', id: caller, name, replaces }
  }),
  vote: checked([v.picklist(CARDS, 'There is no such card.')], (context: Context<State>, card): Action => {
    const { id } = requirePlayer(context)
    if (context.state.isRevealed) context.reject('This round is over.')
    return { type: 'VOTED', id, card }
  }),
  reveal(context: Context<State>): Action {
    requirePlayer(context)
    return { type: 'REVEALED' }
  },
  restart(context: Context<State>): Action | null {
    requirePlayer(context)
    // If two players click at once, the second call changes nothing.
    return context.state.isRevealed ? { type: 'RESTARTED' } : null
  },
}

// Users cannot call these. The cluster does, because of `present` and `wake`.
export const internal = {
  presence: (_: Context<State>, arrived: string[], left: string[]): Action => ({
    type: 'PRESENCE_CHANGED',
    arrived,
    left,
  }),
  close: (): Action => ({ type: 'CLOSED' }),
}
export const present = (state: State) => state.online
export const wake = ({ closesAt, isClosed }: State) =>
  isClosed || closesAt === null ? null : { at: closesAt, method: 'close' }
export const ended = (state: State) => state.isClosed

// Users see the views, and nothing else of the state. A hidden card never reaches another player's browser.
export const views = {
  table: ({ state, caller }: ViewContext<State>) => ({
    cards: CARDS,
    isRevealed: state.isRevealed,
    players: state.players.map(({ id, name, card }) => ({
      name,
      isMe: id === caller,
      isOnline: id === caller || state.online.includes(id),
      hasVoted: card !== null,
      card: state.isRevealed || id === caller ? card : null,
    })),
  }),
}

// Every node applies every action. The reducer may change its state, as in Redux Toolkit.
export function reduce(state: State, action: Action, { elapsed }: World): void {
  switch (action.type) {
    case 'JOINED':
      state.players = state.players.filter(({ id }) => id !== action.replaces)
      state.players.push({ id: action.id, name: action.name, card: null })
      break
    case 'VOTED':
      for (const player of state.players) if (player.id === action.id) player.card = action.card
      break
    case 'REVEALED':
      state.isRevealed = true
      break
    case 'RESTARTED':
      // A player who is away for a whole round loses the seat.
      state.players = state.players.filter(({ id, card }) => card !== null || state.online.includes(id))
      for (const player of state.players) player.card = null
      state.isRevealed = false
      break
    case 'PRESENCE_CHANGED':
      state.online = [...state.online.filter((id) => !action.left.includes(id)), ...action.arrived]
      break
    case 'CLOSED':
      state.isClosed = true
  }
  // Any visitor can create a room, so every room must end. An empty one ends sooner.
  state.openedAt ??= elapsed
  state.closesAt = Math.min(
    state.openedAt + ROOM_AGE_MAX_MS,
    state.online.length > 0 ? Infinity : elapsed + EMPTY_ROOM_MS,
  )
}

// The rest is for `npm run sim`.

/** Must hold in every state. */
export const invariant = ({ players }: State) =>
  new Set(players.map(({ name }) => name)).size === players.length

/** Returns a random call. */
export function sample({ random }: { random: () => number }): string[] {
  const pick = <Item>(items: Item[]) => items[Math.floor(random() * items.length)]
  return pick([
    ['join', pick(['Anna', 'Ben', 'Cleo'])],
    ['vote', pick(CARDS)],
    ['vote', pick(CARDS)],
    ['reveal'],
    ['restart'],
  ])
}

/** Changes the cards that a user must not know. The simulation reports a leak if that user can see a difference. */
export function disguise(state: State, caller: string, random: () => number): void {
  for (const player of state.players) {
    if (!state.isRevealed && player.id !== caller && player.card !== null)
      player.card = CARDS[Math.floor(random() * CARDS.length)]
  }
}
