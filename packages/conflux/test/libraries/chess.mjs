import { Chess } from 'chess.js'

export const initialState = { moves: ['f3', 'e5', 'g4'] }

function gameOf({ moves }) {
  const game = new Chess()
  for (const move of moves) game.move(move)
  return game
}

export const cases = {
  'legal moves and the board'(state) {
    const game = new Chess(gameOf(state).fen())
    state.legal = game.moves()
    state.board = game.board()
  },
  mate(state) {
    const game = gameOf(state)
    state.moves.push(game.move({ from: 'd8', to: 'h4' }).san)
    state.end = { isMate: game.isCheckmate(), fen: game.fen(), pgn: game.pgn(), hash: game.hash() }
  },
  loadPgn(state) {
    const game = new Chess()
    game.loadPgn('1. e4 e5 2. Nf3 {a comment} Nc6')
    state.moves = game.history()
  },
  'an illegal move'(state) {
    try {
      gameOf(state).move('e5')
    } catch (error) {
      state.error = error.message
    }
  },
}
