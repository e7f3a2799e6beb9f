// The types of rooms, of calls that may wait, and of the effects that mutations start.
import type { MutationContext } from 'conflux'
import type { CheckedEffects } from 'conflux/server'
import {
  type Client,
  type FailedCall,
  type OutboxCall,
  type PerformOptions,
  type Select,
  connect,
} from 'conflux/users'
import { type WaitingMethods, offline } from 'conflux/users/offline'
import { exact } from './exact.mjs'

type Call = MutationContext<{ count: number }, {}, { mail: { to: string }; erase: { file: string } }>
const total: Select<{ total: number }> = { sql: '', rooms: 'all' }
const notes = {
  initialState: { count: 0 },
  mutations: {
    add: (call: Call, text: string) => void call.run('mail', { to: text }),
    pin(_call: Call, _id: number, _isPinned: boolean) {},
    bid(_call: Call, _amount: number) {},
  },
  views: { count: () => 0 },
  selects: { total, own: { sql: '' } },
}
const drafts = {
  initialState: {},
  mutations: { add(_call: unknown, _words: string[]) {} },
  views: { size: () => 0 },
}
const app = { rooms: { notes, drafts } }
type App = typeof app

const methods = {
  'notes/add': { predict: (text) => ({ count: (count) => count + text.length }) },
  'notes/pin': {},
} satisfies WaitingMethods<App>
const client = connect<App, typeof methods>('/', { offline: offline<App>({ user: () => null, methods }) })
const room = 'notes/1'

// @ts-expect-error: the call needs a room
void client.perform('bid', [1])
// @ts-expect-error: the options lack the room
void client.perform('bid', [1], { timeout: 1 })
// @ts-expect-error: there is no such option
void client.perform('bid', [1], { room, timout: 1 })
// @ts-expect-error: the view needs a room
client.view('count')
// @ts-expect-error: the select is for one room
client.view('own')
client.view('total')
client.view('count', undefined, { room })
void client.perform('bid', [1], { room, predict: { count: (count) => count + 1 } })

// The types of these values allow a missing room, but a program that always gives one is right.
declare const options: PerformOptions | undefined
declare const maybeRoom: string | undefined
void client.perform('bid', [1], options)
client.view('count', [], { room: maybeRoom })

void client.room(room).enqueue('pin', [1, true])
void client.enqueue('pin', [1, true], { room })
// @ts-expect-error: the call needs a room
void client.enqueue('pin', [1, true])
// @ts-expect-error: the call may not wait
void client.enqueue('bid', [1], { room })
// @ts-expect-error: the call may not wait
void client.room(room).enqueue('bid', [1])
// @ts-expect-error: only the call of another kind may wait
void client.room('drafts/1').enqueue('add', [[]])

for (const call of client.outbox.failed) {
  if (call.method === 'add') exact<string>()(call.args[0])
  else exact<boolean>()(call.args[1])
  void client.outbox.dismiss(call)
}

// Without the second type, every call may wait, and the calls in the outbox have no types.
const plain: Client<App> = client
void plain.room(room).enqueue('bid', [1])
exact<readonly any[]>()(plain.outbox.failed[0].args)
export interface Listed extends OutboxCall {}
export interface Shown extends FailedCall {}

export const effects: CheckedEffects<App> = {
  mail: ({ to }) => exact<string>()(to),
  erase() {},
}
// @ts-expect-error: the function for `erase` is missing
export const incomplete: CheckedEffects<App> = { mail() {} }
