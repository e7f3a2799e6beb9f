export const rooms = true // each room has its own state
export const initialState = { cards: {}, isRevealed: false }

// Users call methods. A method validates the call, and returns an action.
export const methods = {
  vote({ state, caller, reject }, card) {
    if (state.isRevealed) reject('this round is over')
    if (![1, 2, 3, 5, 8].includes(card)) reject('there is no such card')
    return { type: 'VOTED', user: caller, card }
  },
  reveal({ state, caller, reject }) {
    if (!state.cards[caller]) reject('vote first')
    return { type: 'REVEALED' }
  },
  restart({ state, reject }) {
    if (!state.isRevealed) reject('reveal the cards first')
    return { type: 'RESTARTED' }
  },
}

export function reduce(state, action) {
  if (action.type === 'VOTED') state.cards[action.user] = action.card
  if (action.type === 'REVEALED') state.isRevealed = true
  if (action.type === 'RESTARTED') return initialState
}

// Users see views, and nothing else.
export const views = {
  cards({ state, caller }) {
    const isVisible = (user) => state.isRevealed || user === caller
    return Object.entries(state.cards).map(([user, card]) => (isVisible(user) ? card : '?'))
  },
}
