export const rooms = true // each room has its own state
export const initialState = { cards: {}, isRevealed: false }

// Users call mutations. A mutation checks the call, and then changes the state.
export const mutations = {
  vote({ state, caller, reject }, card) {
    if (state.isRevealed) reject('this round is over')
    if (![1, 2, 3, 5, 8].includes(card)) reject('there is no such card')
    state.cards[caller] = card
  },
  reveal({ state, caller, reject }) {
    if (!state.cards[caller]) reject('vote first')
    state.isRevealed = true
  },
  restart({ state, reject }) {
    if (!state.isRevealed) reject('reveal the cards first')
    state.cards = {}
    state.isRevealed = false
  },
}

// Users see views, and nothing else.
export const views = {
  cards({ state, caller }) {
    const isVisible = (user) => state.isRevealed || user === caller
    return Object.entries(state.cards).map(([user, card]) => (isVisible(user) ? card : '?'))
  },
}
