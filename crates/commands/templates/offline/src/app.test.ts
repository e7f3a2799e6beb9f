// Runs the container as production does, on one real node. Its clock moves only when a test moves it.
import { type Test, start } from 'conflux/testing'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type * as app from './app.ts'

const DAY = 86_400_000

let site: Test<typeof app>
beforeEach(async () => {
  site = await start<typeof app>(new URL('app.ts', import.meta.url))
})
afterEach(() => site.close())

const as = (user: string) => site.room('list/shopping').as(user)

test('two users who tick one item agree', async () => {
  await as('anna').perform('add', [{ id: 'a', text: 'Milk' }])
  await as('anna').perform('tick', ['a', true])
  await as('ben').perform('tick', ['a', true])
  expect(await as('anna').query('items')).toEqual([{ id: 'a', text: 'Milk', isDone: true }])
})

test('a late call for a removed item is rejected', async () => {
  await as('anna').perform('add', [{ id: 'a', text: 'Milk' }])
  await as('anna').perform('remove', ['a'])
  await expect(as('ben').perform('tick', ['a', true])).rejects.toThrow('The item was removed.')
})

test('a list ends after 90 days without a change', async () => {
  await as('anna').perform('add', [{ id: 'a', text: 'Milk' }])
  await site.advance(90 * DAY - 1)
  expect(site.rooms()).toEqual(['list/shopping'])
  await site.advance(1)
  expect(site.rooms()).toEqual([])
})
