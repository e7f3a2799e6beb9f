// The rules of the game, written for one room. They run on the nodes. The page imports only their types.
import type { MutationContext, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import * as v from 'valibot'

type Player = { id: string; name: string; card: string | null }
type State = {
  players: Player[]
  isRevealed: boolean
  online: string[]
  openedAt: number | null
  isClosed: boolean
}
type Call = MutationContext<State>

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
  isClosed: false,
}

function requirePlayer({ state, caller, reject }: Call): Player {
  return state.players.find(({ id }) => id === caller) ?? reject('Join the table first.')
}

/** Any visitor can create a room, so every room must end. An empty one ends sooner. */
function scheduleClosing({ state, time, schedule }: Call): void {
  state.openedAt ??= time
  const latest = state.openedAt + ROOM_AGE_MAX_MS
  const closesAt = state.online.length > 0 ? latest : Math.min(latest, time + EMPTY_ROOM_MS)
  // A timer replaces the earlier one with the same id.
  schedule('closing', closesAt, 'close')
}

// Any visitor can call these, with any arguments, so `checked` gives each one a schema. The nodes have verified `caller` and `claims`.
// A mutation changes the state in place. If it rejects the call, its changes are discarded.
export const mutations = {
  join: checked([Name], (call: Call, name) => {
    const { state, caller, claims, reject } = call
    if (caller === null) return reject('Only a user can join.')
    if (state.players.some(({ id }) => id === caller)) reject('You have already joined.')
    // A guest who has signed in replaces their earlier self.
    state.players = state.players.filter(({ id }) => id !== claims?.conflux_guest)
    // At a full table, a newcomer replaces a player who is away.
    if (state.players.length >= PLAYERS_MAX) {
      const away = state.players.findIndex(({ id }) => !state.online.includes(id))
      if (away === -1) reject('The table is full.')
      state.players.splice(away, 1)
    }
    if (state.players.some((player) => player.name === name)) reject('That name is taken.')
    state.players.push({ id: caller, name, card: null })
    scheduleClosing(call)
  }),
  vote: checked([v.picklist(CARDS, 'There is no such card.')], (call: Call, card) => {
    const player = requirePlayer(call)
    if (call.state.isRevealed) call.reject('This round is over.')
    player.card = card
  }),
  reveal(call: Call) {
    requirePlayer(call)
    call.state.isRevealed = true
  },
  restart(call: Call) {
    requirePlayer(call)
    const { state } = call
    // If two players click at once, the second call changes nothing.
    if (!state.isRevealed) return
    // A player who is away for a whole round loses the seat.
    state.players = state.players.filter(({ id, card }) => card !== null || state.online.includes(id))
    for (const player of state.players) player.card = null
    state.isRevealed = false
  },
}

// Users cannot call these. The cluster calls `presence` because of `present`, and `close` because of the timer.
export const internalMutations = {
  presence(call: Call, arrived: string[], left: string[]) {
    const stayed = call.state.online.filter((id) => !left.includes(id))
    call.state.online = [...stayed, ...arrived]
    scheduleClosing(call)
  },
  close({ state }: Call) {
    state.isClosed = true
  },
}
export const present = (state: State) => state.online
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
