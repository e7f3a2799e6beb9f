import { type } from 'arktype'
import { checked } from 'conflux/checked'

const user = type({ name: '0 < string <= 20', 'site?': 'string.url', age: 'number.integer >= 0 = 0' })
const outcome = (schema, value) => {
  const result = schema(value)
  return result instanceof type.errors ? result.summary : result
}

export default {
  valid: () => outcome(user, { name: 'Anna', site: 'https://example.com' }),
  invalid: () => outcome(user, { name: '', site: 'example', age: -1 }),
  'built in the call': () =>
    outcome(type({ kind: "'a' | 'b'", count: 'string.numeric.parse' }), { kind: 'a', count: '12' }),
  checked: () => checked([user], (_, value) => value)({ reject: (...reason) => reason }, { name: 7 }),
}
