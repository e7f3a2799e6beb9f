'use strict'
// Checks the `Response` of a server function, and converts its parts for the node.

const { types } = require('node:util')

/** @typedef {{ status: number, headers: string[][], length: number | undefined }} Head `length` is that of the header Content-Length */

/** The most characters in the headers of a response. */
const HEADERS_LENGTH_MAX = 1 << 18

/** The first bytes of the encodings that have a signature. @type {Record<string, number[] | undefined>} */
const SIGNATURES = { gzip: [0x1f, 0x8b], 'x-gzip': [0x1f, 0x8b], zstd: [0x28, 0xb5, 0x2f, 0xfd] }

/** @param {any} response @returns {Response} */
function checkedResponse(response) {
  if (typeof response?.headers?.get !== 'function' || !(response.status >= 200)) {
    throw new TypeError(
      `fetch must return a Response, such as Response.json(value), not ${response === undefined ? response : `a value of the type ${typeof response}`}`,
    )
  }
  if (response.bodyUsed || response.body?.locked)
    throw new TypeError('fetch returned a Response whose body was read already')
  return response
}

/** @param {Response} response @param {string[]} [omitted] the names of headers @returns {Head} */
function headOf({ status, headers: given }, omitted) {
  const headers = []
  let size = 0
  /** @type {string | undefined} */
  let length
  for (const header of given) {
    if (omitted?.includes(header[0])) continue
    if (header[0] === 'content-length') length = header[1]
    // oxlint-disable-next-line no-control-regex
    if (/[\0-\x08\n-\x1f\x7f]/.test(header[1]))
      throw new TypeError(`the header ${header[0]} of the Response has a control character`)
    size += header[0].length + header[1].length
    headers.push(header)
  }
  if (size > HEADERS_LENGTH_MAX)
    throw new RangeError(
      `the headers of the Response have ${size} characters; at most ${HEADERS_LENGTH_MAX} are allowed`,
    )
  if (length !== undefined && !/^\d{1,15}$/.test(length))
    throw new TypeError(
      `the Content-Length of the Response is ${JSON.stringify(length.slice(0, 40))}, which is not a whole number`,
    )
  return { status, headers, length: length === undefined ? undefined : Number(length) }
}

/** Returns the bytes of a part of a body. @param {unknown} part */
function bytesOf(part) {
  if (types.isUint8Array(part)) return part
  if (typeof part === 'string') return Buffer.from(part)
  if (ArrayBuffer.isView(part)) return new Uint8Array(part.buffer, part.byteOffset, part.byteLength)
  if (types.isAnyArrayBuffer(part)) return new Uint8Array(part)
  throw new TypeError(
    `the body of a Response must consist of bytes or text, not of a value of the type ${typeof part}`,
  )
}

/** Returns whether a body that begins with these bytes may have the encoding. @param {Uint8Array} first @param {string} header a Content-Encoding */
function isEncoded(first, header) {
  const encoding = header.toLowerCase().split(',').at(-1)?.trim() ?? ''
  if (Object.hasOwn(SIGNATURES, encoding))
    return Boolean(SIGNATURES[encoding]?.every((byte, nth) => (first[nth] ?? byte) === byte))
  if (encoding !== 'br' && encoding !== 'deflate') return true
  const { brotliDecompressSync, constants, inflateRawSync, inflateSync } = require('node:zlib')
  const options = {
    finishFlush: encoding === 'br' ? constants.BROTLI_OPERATION_FLUSH : constants.Z_SYNC_FLUSH,
    maxOutputLength: 1 << 16,
  }
  return (encoding === 'br' ? [brotliDecompressSync] : [inflateSync, inflateRawSync]).some((decode) => {
    try {
      return Boolean(decode(first.subarray(0, 4096), options))
    } catch (error) {
      return /** @type {any} */ (error).code === 'ERR_BUFFER_TOO_LARGE'
    }
  })
}

module.exports = { bytesOf, checkedResponse, headOf, isEncoded }
