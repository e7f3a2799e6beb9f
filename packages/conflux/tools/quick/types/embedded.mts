import type { EffectProgress, MutationContext, ViewContext } from 'conflux'
import type { EffectContext } from 'conflux/server'
import { connect } from 'conflux/users/http'

type State = { parts: string[] }
type Scheduled = {
  grew(call: Call, progress: EffectProgress<string>, args: { id: string }): void
  other(call: Call, count: number): void
}
type Call = MutationContext<State, Scheduled, { reply: { id: string } }>

const app = {
  rooms: true as const,
  mutations: {
    ask({ run }: Call, id: string) {
      run('reply', { id }, { progress: 'grew', attempts: 3 })
      // @ts-expect-error This mutation takes no parts.
      run('reply', { id }, { progress: 'other' })
      return id.length
    },
  },
  views: { parts: ({ state }: ViewContext<State>) => state.parts },
}

export const reply = (_: unknown, { progress }: EffectContext) => progress('a')

const client = connect<typeof app>('http://127.0.0.1:3000', { key: 'key', address: null })
export const parts: readonly string[] = await client.room('a').query('parts')
export const length: number = await client.perform('ask', ['id'], { room: 'a' })
// @ts-expect-error The argument is a string.
await client.room('a').perform('ask', [1])
// @ts-expect-error The container has rooms.
await client.query('parts')
// @ts-expect-error A server has no views to predict.
await client.room('a').perform('ask', ['id'], { predict: {} })
