// Records how the state appears to Immer. That release showed it a draft.
export const initialState = { seen: [] }
export const methods = { probe: () => ({}) }
export const reduce = (state) => ({ seen: [...state.seen, state[Symbol.for('immer-state')]?.modified_ ? 'draft' : 'plain'] })
