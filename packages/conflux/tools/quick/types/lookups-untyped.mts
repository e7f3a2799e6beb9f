// Without `Register`, lookups and jobs take any table.
import type { MutationContext } from 'conflux'
import { exact } from './exact.mjs'

declare const call: MutationContext<{}>

const [row] = call.find('listings', { category: 'books', price: { lt: 5 } }, { limit: 1 })
exact<string>()(row.room)
row.title.trim()
exact<number>()(call.count('offers', { user: call.caller }))
call.cancel(call.each('follows', { other: 'anna' }, 'listed', [1], { done: 'announced' }))
// @ts-expect-error A list is not a condition.
call.find('listings', { category: ['books'] })
