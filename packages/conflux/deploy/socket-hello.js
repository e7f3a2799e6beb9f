// Exchanges the token in the first message of an operator's WebSocket. RFC 6455, section 5.2, has the layout of a frame.

import { Transform } from 'node:stream'

/** The first byte of a frame that holds a whole text message. */
const WHOLE_TEXT = 0x81
const MASKED = 0x80
/** This length announces that the real length follows in two bytes. A `hello` never needs the form with eight bytes. */
const TWO_BYTES = 126
const MASK_BYTES = 4

/**
 * Returns the text of a client's first frame and the bytes behind it, or nothing if the frame is incomplete.
 *
 * @param {Buffer} bytes
 */
function readFrame(bytes) {
  if (bytes.length < 4) return undefined
  const shortLength = bytes[1] - MASKED
  if (bytes[0] !== WHOLE_TEXT || shortLength < 0 || shortLength > TWO_BYTES)
    throw new Error('the first frame is not a short text')
  const isShort = shortLength < TWO_BYTES
  const mask = isShort ? 2 : 4
  const start = mask + MASK_BYTES
  const end = start + (isShort ? shortLength : bytes.readUInt16BE(2))
  if (bytes.length < end) return undefined
  const payload = bytes.subarray(start, end).map((byte, nth) => byte ^ bytes[mask + (nth % MASK_BYTES)])
  return { text: Buffer.from(payload).toString(), rest: bytes.subarray(end) }
}

/**
 * Returns a client's frame. Its mask is zero, because no cache that a mask would protect lies between the proxy and the node.
 *
 * @param {string} text
 */
function frameOf(text) {
  const payload = Buffer.from(text)
  const isShort = payload.length < TWO_BYTES
  const header = Buffer.alloc((isShort ? 2 : 4) + MASK_BYTES)
  header[0] = WHOLE_TEXT
  header[1] = MASKED + (isShort ? payload.length : TWO_BYTES)
  if (!isShort) header.writeUInt16BE(payload.length, 2)
  return Buffer.concat([header, payload])
}

/**
 * Returns a stream for the bytes of a client. It fails, and passes nothing on, unless they begin with a `hello` whose token is known.
 *
 * @param {(token: unknown) => string | undefined} exchange returns the node's token for a known one
 */
export function exchangeHello(exchange) {
  /** @type {Buffer | undefined} */
  let waiting = Buffer.alloc(0)

  /** @param {Buffer} chunk */
  function pass(chunk) {
    if (waiting === undefined) return chunk
    waiting = Buffer.concat([waiting, chunk])
    const frame = readFrame(waiting)
    if (frame === undefined) return undefined
    const hello = JSON.parse(frame.text)
    const token = hello?.type === 'hello' ? exchange(hello.token) : undefined
    if (token === undefined) throw new Error('the first message has no known token')
    waiting = undefined
    return Buffer.concat([frameOf(JSON.stringify({ ...hello, token })), frame.rest])
  }

  return new Transform({
    transform(chunk, _, done) {
      let passed
      try {
        passed = pass(chunk)
      } catch (error) {
        return done(/** @type {Error} */ (error))
      }
      done(null, passed)
    },
  })
}
