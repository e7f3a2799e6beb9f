// The game of `table.js`, with mutations in place of its methods and its reducer.
export { initialState, rooms, views } from './table.js'

export const mutations = {
  sit({ state, caller, reject }, seat) {
    if (state.seats[seat] !== null) reject('the seat is taken')
    state.seats[seat] = caller
  },
  move({ state, caller, reject }, slot, card) {
    const seat = state.counter % 4
    if (state.seats[seat] !== caller) reject('it is not your turn')
    const hand = state.hands[seat]
    state.top = hand[slot]
    hand[slot] = card
    state.counter += 1
  },
}
