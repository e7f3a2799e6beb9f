export const initialState = []
export const methods = { ring: () => Date.now() }
export const reduce = (state, time) => [...state, time]
export const wake = (state) => (state.length === 0 ? { time: 5000, method: 'ring' } : null)
