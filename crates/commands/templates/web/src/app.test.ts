// Runs the container on a real node inside this process.
import conflux, { type World } from 'conflux'
import { afterAll, expect, test } from 'vitest'
import * as app from './app.ts'

const node = conflux({ ...app, id: 'test', clusterSize: 1, channel: { name: 'memory' } })
const [anna, ben] = [{ caller: 'anna' }, { caller: 'ben' }]
afterAll(() => node.close())

test('a card is private until it is revealed', async () => {
  const room = node.room('private')
  await room.perform('join', ['Anna'], anna)
  await room.perform('vote', ['8'], anna)
  expect((await room.view('table', [], anna)).players).toMatchObject([{ card: '8' }])
  expect((await room.view('table', [], ben)).players).toMatchObject([{ card: null, hasVoted: true }])
  await room.perform('reveal', [], anna)
  expect((await room.view('table', [], ben)).players).toMatchObject([{ card: '8' }])
})

test('calls that break the rules are rejected', async () => {
  const room = node.room('rules')
  await room.perform('join', ['Anna'], anna)
  await expect(room.perform('join', [' Anna '], ben)).rejects.toThrow('That name is taken.')
  await expect(room.perform('reveal', [], ben)).rejects.toThrow('Join the table first.')
  await expect(room.perform('vote', ['1000'], anna)).rejects.toThrow('There is no such card.')
})

test('at a full table, a newcomer replaces a player who is away', async () => {
  const room = node.room('full')
  await Promise.all(Array.from({ length: 25 }, (_, nth) => room.perform('join', [`Player ${nth}`], { caller: `user${nth}` })))
  const { players } = await room.view('table', [], anna)
  expect([players.length, players[0].name, players[23].name]).toEqual([24, 'Player 1', 'Player 24'])
})

// The reducer is a plain function, so a test can choose the time.
test('a room ends after 10 empty minutes, or after 12 hours', () => {
  const state = structuredClone(app.initialState)
  app.reduce(state, { type: 'REVEALED' }, { elapsed: 0 } as World)
  expect(app.wake(state)?.at).toBe(10 * 60_000)
  app.reduce(state, { type: 'PRESENCE_CHANGED', arrived: ['anna'], left: [] }, { elapsed: 60_000 } as World)
  expect(app.wake(state)?.at).toBe(12 * 3_600_000)
  for (const type of ['CLOSED', 'REVEALED'] as const) app.reduce(state, { type }, { elapsed: 12 * 3_600_000 } as World)
  expect([app.ended(state), app.wake(state)]).toEqual([true, null])
})
