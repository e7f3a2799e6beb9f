// Runs the container on a real node inside this process.
import conflux from 'conflux'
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
