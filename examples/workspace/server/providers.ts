// The rules that the requests to all providers share.

import { env } from './env.ts'

/** Returns the milliseconds for which a request waits. Two attempts must fit into the 60 s that a node gives to a route. */
export const providerTimeout = (): number => Number(env('PROVIDER_TIMEOUT_MS', '15000'))

/** Returns the error of a failed request. An effect ends at a `permanent` error, and otherwise waits as long as the provider has asked. */
export function providerError(message: string, permanent: boolean, retryAfter?: string | null): Error {
  return Object.assign(new Error(message), { permanent, retryAfter: Number(retryAfter ?? 0) * 1000 })
}
