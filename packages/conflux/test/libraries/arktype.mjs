import { type } from 'arktype'
import { checked } from 'conflux/checked'
import { REJECTING } from './support/forms.mjs'

export { FORMS_STATE as initialState } from './support/forms.mjs'

const user = type({
  name: '0 < string <= 20',
  'site?': 'string.url',
  age: 'number.integer >= 0',
  level: 'number = 0',
})

export const cases = {
  'parse a part of the state'(state) {
    state.users.push(user.assert(state.valid))
  },
  issues(state) {
    state.summary = user(state.invalid).summary
  },
  'a schema that the call builds'(state) {
    state.order = type({ kind: "'a' | 'b'", count: 'string.numeric.parse' }).assert({
      kind: 'a',
      count: '12',
    })
  },
  checked(state) {
    state.reason = checked([user], (_, value) => value)(REJECTING, state.invalid)
  },
}
