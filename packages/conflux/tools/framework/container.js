export const initialState = []
export const methods = { append: (_, word) => String(word) }
export const views = { words: ({ state }) => state }
export const reduce = (words, word) => [...words, word]
