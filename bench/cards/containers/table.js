// A card game. Each player sees the top card and their own hand.
export const rooms = true

export const initialState = {
  counter: 0,
  top: 0,
  seats: [null, null, null, null],
  hands: [0, 1, 2, 3].map((seat) => Array.from({ length: 13 }, (_, slot) => seat * 13 + slot)),
}

export const methods = {
  sit({ state, caller, reject }, seat) {
    if (state.seats[seat] !== null) reject('the seat is taken')
    return { seat, player: caller }
  },
  move({ state, caller, reject }, slot, card) {
    if (state.seats[state.counter % 4] !== caller) reject('it is not your turn')
    return { slot, card }
  },
}

export const views = {
  table({ state, caller, reject }) {
    const seat = state.seats.indexOf(caller)
    if (seat < 0) reject('you have no seat')
    return { counter: state.counter, top: state.top, hand: state.hands[seat] }
  },
}

export function reduce(state, { seat, player, slot, card }) {
  if (player === undefined) {
    const hand = state.hands[state.counter % 4]
    state.top = hand[slot]
    hand[slot] = card
    state.counter += 1
  } else state.seats[seat] = player
}
