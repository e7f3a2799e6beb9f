import { customRandom, urlAlphabet } from 'nanoid'
import { customAlphabet } from 'nanoid/non-secure'

const bytes = (count) => Uint8Array.from({ length: count }, (_, nth) => (nth * 37) % 256)
const code = customAlphabet('ABCDEF', 6)

export default {
  'own random numbers': () => [customRandom(urlAlphabet, 10, bytes)(), customRandom('abc123', 8, bytes)()],
}

/** `Math.random` works only in a method. */
export const inMethods = { alphabet: () => /^[A-F]{6}$/.test(code()) }
