import { applyPatches, enablePatches, produce, produceWithPatches } from 'immer'

enablePatches()

export const initialState = {
  board: {
    columns: [
      { title: 'Open', cards: ['a', 'b'] },
      { title: 'Done', cards: [] },
    ],
  },
  settings: { theme: { color: 'red' } },
  history: [],
}

function moveCard({ columns }) {
  columns[1].cards.push(columns[0].cards.shift())
}

const rename = produce((column, title) => {
  column.title = title
})

export const cases = {
  'produce on a part'(state) {
    state.board = produce(state.board, moveCard)
  },
  'produce between other changes'(state) {
    state.board.columns[0].cards.push('c')
    state.board = produce(state.board, moveCard)
    state.settings.theme.color = 'blue'
  },
  'produce leaves its base unchanged'(state) {
    state.preview = produce(state.board, moveCard)
  },
  'produce twice, with a history'(state) {
    for (let move = 0; move < 2; move++) {
      state.history.push(state.board)
      state.board = produce(state.board, moveCard)
    }
  },
  'a curried producer'(state) {
    state.board.columns[0] = rename(state.board.columns[0], 'Next')
  },
  'a recipe that changes nothing returns its base'(state) {
    state.isSame = produce(state.board, () => {}) === state.board
  },
  'produce on a value outside the state'(state) {
    state.board.columns.push(rename({ title: '', cards: [] }, 'Later'))
  },
  'structuredClone before produce'(state) {
    state.history.push(structuredClone(state.board))
    state.board = produce(state.board, moveCard)
  },
  'structuredClone after produce'(state) {
    state.board = produce(state.board, moveCard)
    state.backup = structuredClone(state.settings)
    state.backup.theme.color = 'blue'
  },
  patches(state) {
    const [board, patches, inverse] = produceWithPatches(state.board, moveCard)
    state.board = board
    state.history.push({ patches, inverse })
    state.undone = applyPatches(board, inverse)
  },
}
