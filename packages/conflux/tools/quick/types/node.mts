import conflux, { attachRelay, recover, restore } from 'conflux'
import { exact } from './exact.mjs'
import * as words from './words.mjs'

const options = { id: 'a', clusterSize: 1, channel: { name: 'memory' } } as const
const node = conflux({ ...options, ...words })

exact<words.State>()(node.getState())
exact<{ type: 'APPEND'; word: string } | null>()(await node.perform('append', ['foo']))
await node.perform('clear')
// @ts-expect-error: the method is misspelt
await node.perform('apend', ['foo'])
// @ts-expect-error: a word is a string
await node.perform('append', [7])

conflux({
  ...options,
  ...words,
  wake: (state) => (state.clearAt === null ? null : { at: state.clearAt, method: 'clear', args: [] }),
})
// @ts-expect-error: a wake call needs a time
conflux({ ...options, ...words, wake: () => ({ method: 'clear' }) })
// @ts-expect-error: the invariant is for another state
conflux({ ...options, ...words, invariant: (sum: number) => sum > 0 })

await restore({ ...options, ...words, disk: 'data', backup: 'backup' })
await recover({ ...options, ...words, disk: 'data' })
export { attachRelay }
