import { checked } from 'conflux/checked'
import * as z from 'zod'
import { asJson } from './support/cases.mjs'
import { REJECTING } from './support/forms.mjs'

export { FORMS_STATE as initialState } from './support/forms.mjs'

const user = z.object({
  name: z.string().trim().min(1).max(20),
  site: z.url().optional(),
  age: z.coerce.number().int(),
  tags: z.array(z.string()),
  roles: z.array(z.string()).default([]),
})

const FORMATS = [
  z.url(),
  z.httpUrl(),
  z.email(),
  z.uuid(),
  z.ipv6(),
  z.base64(),
  z.iso.datetime(),
  z.emoji(),
  z.jwt(),
]
const TEXTS = [
  'https://Bücher.example/a?b=c',
  'no url',
  'anna@example.com',
  '123e4567-e89b-42d3-a456-426614174000',
  '::1',
  'aGk=',
  '2030-01-01T00:00:00Z',
  '🎉',
  'eyJhbGciOiJIUzI1NiJ9.e30.x',
]

export const cases = {
  'parse a part of the state'(state) {
    state.users.push(user.parse(state.valid))
    state.users[0].tags.push('b')
  },
  'a default is not shared'(state) {
    state.users.push(user.parse(state.valid), user.parse(state.valid))
    state.users[0].roles.push('owner')
  },
  issues(state) {
    state.issues = user.safeParse(state.invalid).error.issues
  },
  'records and loose objects'(state) {
    state.copy = z.record(z.string(), z.unknown()).parse(state.valid)
    state.valid = z.looseObject({ name: z.string().trim() }).parse(state.valid)
  },
  formats(state) {
    state.matches = FORMATS.map((schema) => TEXTS.map((text) => schema.safeParse(text).success))
  },
  'a schema that the call builds'(state) {
    const seat = z.object({ type: z.literal('a'), seat: z.number() }).describe('A')
    state.seat = z.discriminatedUnion('type', [seat]).parse({ type: 'a', seat: 1 })
  },
  toJSONSchema(state) {
    state.schema = asJson(z.toJSONSchema(z.object({ id: z.string().meta({ title: 'Id' }) })))
  },
  checked(state) {
    state.reason = checked([user], (_, value) => value)(REJECTING, state.invalid)
  },
}
