import { generateKeyBetween, generateNKeysBetween } from 'fractional-indexing'

export default {
  keys: () => [
    generateKeyBetween(null, null),
    generateKeyBetween('a0', 'a1'),
    generateKeyBetween(null, 'a0'),
    generateNKeysBetween('a0', 'a2', 7),
  ],
}
