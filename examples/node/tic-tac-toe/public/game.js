// The rules. The nodes run this module, and so does the page: it shows a move before the cluster has committed it.

/** @typedef {'X' | 'O'} Mark */
/** @typedef {Record<Mark, string | null>} Seats the ids of the players */
/** @typedef {{ seats: Seats, fields: (Mark | null)[], first: Mark, turn: Mark, since: number }} Game `since`: when the turn began */
/** @typedef {{ state: Game, caller: string | null, elapsed: number, reject: (message: string) => never }} Context */
/** @typedef {{ state: Game, caller: string }} ViewContext */

/** After this time without a move, another player can take the seat. */
const TURN_MS = 60_000

/** In a view, this stands for the id of the page's own player. */
export const YOU = 'you'

const LINES = [
  [0, 1, 2],
  [3, 4, 5],
  [6, 7, 8],
  [0, 3, 6],
  [1, 4, 7],
  [2, 5, 8],
  [0, 4, 8],
  [2, 4, 6],
]

/** @type {Game} */
export const initialState = {
  seats: { X: null, O: null },
  fields: Array.from({ length: 9 }, () => null),
  first: 'X',
  turn: 'X',
  since: 0,
}

// The player is always `caller`, which the node verifies. An argument could name anyone.
export const methods = {
  /** Takes a seat. @param {Context} context @param {Mark} mark */
  sit({ state, caller, elapsed, reject }, mark) {
    if (caller === null) return reject('Only users can play.')
    if (mark !== 'X' && mark !== 'O') return reject('A player is X or O.')
    const own = markOf(state, caller)
    if (own) return reject(`You play ${own} already.`)
    if (state.seats[mark] !== null) {
      if (state.turn !== mark) return reject(`${mark} has a player.`)
      const leftMs = state.since + TURN_MS - elapsed
      if (leftMs > 0)
        return reject(
          `${mark} has a player. You can take over in ${Math.ceil(leftMs / 1000)} s without a move.`,
        )
    }
    return { type: 'SAT', player: caller, mark, since: elapsed }
  },

  /** Leaves the seat. The next player continues the game. @param {Context} context */
  stand({ state, caller }) {
    const mark = markOf(state, caller)
    return mark && { type: 'STOOD', mark }
  },

  /** @param {Context} context @param {number} field 0 to 8, row by row */
  move({ state, caller, elapsed, reject }, field) {
    const mark = markOf(state, caller)
    if (!mark) return reject('You are watching. Take a seat to play.')
    if (resultOf(state)) return reject('The game is over.')
    if (state.seats[other(mark)] === null) return reject(`${other(mark)} has no player yet.`)
    if (state.turn !== mark) return reject(`It is ${state.turn}'s turn.`)
    if (!Number.isInteger(field) || state.fields[field] !== null) return reject('This field is not free.')
    return { type: 'MOVED', mark, field, since: elapsed }
  },

  /** Begins a new game, in which the other player has the first move. @param {Context} context */
  restart({ state, caller, elapsed, reject }) {
    if (!markOf(state, caller)) return reject('Only players can begin a new game.')
    if (!resultOf(state)) return reject('The game is not over yet.')
    return { type: 'RESTARTED', since: elapsed }
  },
}

export const views = {
  /** The game without ids. It has the state's shape, so the page can apply the rules to it. @param {ViewContext} context */
  game({ state, caller }) {
    /** @param {string | null} player */
    const shown = (player) => player && (player === caller ? YOU : 'another')
    return { ...state, seats: { X: shown(state.seats.X), O: shown(state.seats.O) } }
  },
}

/** @param {Game} state @param {any} action @returns {Game} */
export function reduce(state, { type, player, mark, field, since }) {
  switch (type) {
    case 'SAT':
      return { ...state, seats: { ...state.seats, [mark]: player }, since }
    case 'STOOD':
      return { ...state, seats: { ...state.seats, [mark]: null } }
    case 'MOVED':
      return { ...state, fields: state.fields.with(field, mark), turn: other(mark), since }
    case 'RESTARTED': {
      const first = other(state.first)
      return { ...state, fields: initialState.fields, first, turn: first, since }
    }
    default:
      return state
  }
}

/** @param {Mark} mark @returns {Mark} */
export const other = (mark) => (mark === 'X' ? 'O' : 'X')

/** The mark of a player; `null` for a watcher. @param {Game} state @param {string | null} player @returns {Mark | null} */
export function markOf({ seats }, player) {
  if (player === null) return null
  if (seats.X === player) return 'X'
  return seats.O === player ? 'O' : null
}

/**
 * The winner and the winning line, or a draw; `null` while the game goes on.
 *
 * @param {Game} state
 * @returns {{ winner: Mark | null, line: number[] } | null}
 */
export function resultOf({ fields }) {
  const line = LINES.find(
    ([a, b, c]) => fields[a] !== null && fields[a] === fields[b] && fields[a] === fields[c],
  )
  if (line) return { winner: fields[line[0]], line }
  return fields.includes(null) ? null : { winner: null, line: [] }
}
