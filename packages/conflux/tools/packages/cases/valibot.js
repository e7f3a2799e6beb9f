import { checked } from 'conflux/checked'
import * as v from 'valibot'

const user = v.object({
  name: v.pipe(v.string(), v.trim(), v.maxBytes(8)),
  site: v.optional(v.pipe(v.string(), v.url())),
  tags: v.optional(v.array(v.string()), []),
})
const outcome = (schema, value) => {
  const { success, output, issues } = v.safeParse(schema, value)
  return success ? output : v.flatten(issues)
}

export default {
  valid: () => outcome(user, { name: ' José ', site: 'https://example.com/é' }),
  invalid: () => outcome(user, { name: 'ééééé', site: 'example', tags: [1] }),
  'built in the call': () =>
    outcome(v.variant('type', [v.object({ type: v.literal('a'), at: v.pipe(v.string(), v.isoDate()) })]), {
      type: 'a',
      at: '2030-01-31',
    }),
  checked: () =>
    checked([user], (_, value) => value)({ reject: (...reason) => reason }, { name: 'a', tags: ['b', 2] }),
}
