import { generateKeyBetween, generateNKeysBetween } from 'fractional-indexing'

export const initialState = { keys: ['a0', 'a1'] }

export const cases = {
  'one key'({ keys }) {
    keys.splice(1, 0, generateKeyBetween(keys[0], keys[1]))
    keys.unshift(generateKeyBetween(null, keys[0]))
  },
  'several keys'({ keys }) {
    keys.splice(1, 0, ...generateNKeysBetween(keys[0], keys[1], 7))
  },
}
