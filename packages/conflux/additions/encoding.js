// Adds `TextEncoder` and `TextDecoder` to a script. The decoder knows UTF-8, UTF-16 and the encodings with one byte for each character.
import { TextDecoder, TextEncoder } from '@exodus/bytes/encoding-lite.js'

for (const [name, value] of Object.entries({ TextEncoder, TextDecoder }))
  Object.defineProperty(globalThis, name, { value, writable: true, configurable: true })
