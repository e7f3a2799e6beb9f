import type { Context, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import { connect } from 'conflux/users'
import * as v from 'valibot'

const Digits = v.pipe(v.string(), v.transform(Number))

const app = {
  methods: {
    add: checked(
      [v.object({ title: v.string() }), Digits, v.optional(v.boolean(), false)],
      (_: Context<null>, { title }, rank, isDone) => [title.length + rank, isDone satisfies boolean],
    ),
  },
  views: {
    page: checked([v.optional(v.number()), v.string()], (_: ViewContext<null>, page, text) => ({
      page,
      text,
    })),
  },
}

const client = connect<typeof app>('')
await client.perform('add', [{ title: 'a' }, '1'])
await client.perform('add', [{ title: 'a' }, '1', true])
// @ts-expect-error The page passes the schema's input.
await client.perform('add', [{ title: 'a' }, 1])
// @ts-expect-error The second argument is required.
await client.perform('add', [{ title: 'a' }])
// @ts-expect-error The view has no other argument.
await client.query('page', [1, 'a', 2])
;(await client.query('page', [undefined, 'a'])).text satisfies string
