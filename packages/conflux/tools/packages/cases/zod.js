import { checked } from 'conflux/checked'
import { z } from 'zod'

const user = z.object({
  name: z.string().trim().min(1).max(20),
  site: z.url().optional(),
  age: z.coerce.number().int().default(0),
})
const outcome = (schema, value) => {
  const { data, error } = schema.safeParse(value)
  return data ?? error.issues
}
const formats = [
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
const texts = [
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

export default {
  valid: () => outcome(user, { name: ' Anna ', site: 'https://example.com', age: '7' }),
  invalid: () => outcome(user, { name: '', site: 'example', age: 1.5 }),
  formats: () => formats.map((schema) => texts.map((text) => schema.safeParse(text).success)),
  'built in the call': () =>
    outcome(
      z.discriminatedUnion('type', [z.object({ type: z.literal('a'), seat: z.number() }).describe('A')]),
      { type: 'a', seat: 1 },
    ),
  'with metadata': () => z.toJSONSchema(z.object({ id: z.string().meta({ title: 'Id' }) })),
  checked: () => checked([user], (_, value) => value)({ reject: (...reason) => reason }, { name: 7 }),
}
