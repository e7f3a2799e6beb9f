// Adds `URL` and `URLSearchParams` to a script, from the reference implementation of their standard.
// @ts-expect-error The package has no types.
import { URL, URLSearchParams } from 'whatwg-url'

for (const [name, value] of Object.entries({ URL, URLSearchParams }))
  Object.defineProperty(globalThis, name, { value, writable: true, configurable: true })
