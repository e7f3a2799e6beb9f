import { checked } from 'conflux/checked'
import * as v from 'valibot'
import { REJECTING } from './support/forms.mjs'

export { FORMS_STATE as initialState } from './support/forms.mjs'

const user = v.object({
  name: v.pipe(v.string(), v.trim(), v.nonEmpty(), v.maxBytes(8)),
  site: v.optional(v.pipe(v.string(), v.url())),
  tags: v.array(v.string()),
  roles: v.optional(v.array(v.string()), []),
})

export const cases = {
  'parse a part of the state'(state) {
    state.users.push(v.parse(user, state.valid))
    state.users[0].tags.push('b')
  },
  'a default is not shared'(state) {
    state.users.push(v.parse(user, state.valid), v.parse(user, state.valid))
    state.users[0].roles.push('owner')
  },
  issues(state) {
    state.issues = v.flatten(v.safeParse(user, state.invalid).issues)
    state.fits = v.is(user, { name: 'ééééé', tags: [] })
  },
  'a schema that the call builds'(state) {
    const day = v.object({ type: v.literal('a'), at: v.pipe(v.string(), v.isoDate()) })
    state.day = v.parse(v.variant('type', [day]), { type: 'a', at: '2030-01-31' })
  },
  checked(state) {
    state.reason = checked([user], (_, value) => value)(REJECTING, state.invalid)
  },
}
