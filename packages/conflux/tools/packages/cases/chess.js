import { Chess } from 'chess.js'

function played(...moves) {
  const game = new Chess()
  for (const move of moves) game.move(move)
  return game
}

export default {
  moves: () => played('e4', 'e5').moves(),
  mate: () => {
    const game = played('f3', 'e5', 'g4', 'Qh4#')
    return [game.isCheckmate(), game.fen(), game.pgn(), game.hash()]
  },
  illegal: () => played('e5'),
}
