// A list of words on which all nodes agree.
export const initialState = { words: [] }

export const mutations = {
  append({ state, reject }, word) {
    if (typeof word !== 'string') reject('a word is a string')
    state.words.push(word)
  },
}
