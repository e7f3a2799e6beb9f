// The card game of `bench/cards`, with mutations. A script cannot import from outside its directory.
export const rooms = true

export const initialState = {
  counter: 0,
  top: 0,
  seats: [null, null, null, null],
  hands: [0, 1, 2, 3].map((seat) => Array.from({ length: 13 }, (_, slot) => seat * 13 + slot)),
}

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

export const views = {
  table({ state, caller, reject }) {
    const seat = state.seats.indexOf(caller)
    if (seat < 0) reject('you have no seat')
    return { counter: state.counter, top: state.top, hand: state.hands[seat] }
  },
}
