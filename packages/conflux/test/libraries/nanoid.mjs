import { customRandom, nanoid, urlAlphabet } from 'nanoid'
import { customAlphabet } from 'nanoid/non-secure'
import { failsInScripts, needsMutation } from './support/cases.mjs'

export const initialState = { ids: [] }

const bytes = (count) => Uint8Array.from({ length: count }, (_, nth) => (nth * 37) % 256)
const code = customAlphabet('ABCDEF', 6)

export const allowedWarning = /in a script, crypto is not defined/

export const cases = {
  customRandom(state) {
    state.ids.push(customRandom(urlAlphabet, 10, bytes)(), customRandom('abc123', 8, bytes)())
  },
  'non-secure': needsMutation('`nanoid/non-secure`', (state) => {
    state.isCode = /^[A-F]{6}$/.test(code())
  }),
  nanoid: failsInScripts({ subject: '`nanoid()`', message: /Buffer is not defined/ }, (state) => {
    state.length = nanoid().length
  }),
}
