export const initialState = []
export const methods = { append: (_, word) => word }
export const reduce = (words, word) => [...words, word]
