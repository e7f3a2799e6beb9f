'use strict'
// Signed links to stored files. The link itself is the permission, so a browser can load it without a token or a cookie.

const { createHash, createHmac, timingSafeEqual } = require('node:crypto')
const { checkNames, shown, wrong } = require('./error')
const { checkedId, ofLength } = require('./file-checks')

/** @typedef {import('../types/files').SeekableFileStore} SeekableFileStore */

/** @typedef {{ id: string, expires: string, type: string, name: string }} Grant the signed fields of a link; `expires` is in seconds since 1970 */

const SECRET_LENGTH_MIN = 32
const NAME_LENGTH_MAX = 255

const TTL_MS = 3_600_000
const TTL_MS_MIN = 4000
const TTL_MS_MAX = 7 * 86_400_000

const PATH = /^(?:\/[\w~-][\w.~-]*)+\/$/
const MEDIA_TYPE =
  /^[\w!#$&^.+-]{1,127}\/[\w!#$&^.+-]{1,127}(?: *; *[\w-]{1,40}=(?:[\w.,+-]{1,80}|"[\w., +-]{1,80}")){0,4}$/

/** A browser that opens a link shows these types, and saves all others. */
const SHOWN_TYPE = /^(?:image|video|audio)\//i
const PLAYED_TYPE = /^(?:video|audio)\//i

/** @param {SeekableFileStore} store @param {import('../types/files').LinkOptions} options @returns {import('../types/files').SignedLinks} */
function signedLinks(store, options) {
  if (typeof store?.size !== 'function' || typeof store.readRange !== 'function')
    wrong(
      'signedLinks',
      'takes a store with `size` and `readRange`, such as that of directoryStore or s3Store',
    )
  checkNames('signedLinks', options ?? {}, ['secret', 'path'])
  const { secret, path = '/api/links/' } = options ?? {}
  if (typeof secret !== 'string' || secret.length < SECRET_LENGTH_MIN) {
    return wrong(
      'secret',
      `must be a random text of at least ${SECRET_LENGTH_MIN} characters, the same on all nodes: create it with \`openssl rand -hex 32\``,
    )
  }
  if (typeof path !== 'string' || !PATH.test(path))
    wrong('path', `must start and end with a slash, as "/api/links/" does, not ${shown('path', path)}`)

  // The path keeps a link from opening a file of another store that has the same secret.
  const signatureOf = (/** @type {Grant} */ { id, expires, type, name }) =>
    createHmac('sha256', secret)
      .update(JSON.stringify(['conflux link', path, id, expires, type, name]))
      .digest('base64url')

  /** Returns the fields of a link, or `null` if they are not those that were signed. @param {URL} url @returns {Grant | null} */
  function grantOf({ pathname, searchParams }) {
    const field = (/** @type {string} */ name) => searchParams.get(name) ?? ''
    const id = pathname.slice(path.length)
    const grant = { id, expires: field('expires'), type: field('type'), name: field('name') }
    const given = Buffer.from(field('signature'))
    const expected = Buffer.from(signatureOf(grant))
    return given.length === expected.length && timingSafeEqual(given, expected) ? grant : null
  }

  return {
    path,
    sign(id, details = {}) {
      const grant = newGrant(id, details)
      const { expires, type, name } = grant
      const fields = Object.entries({ expires, type, name, signature: signatureOf(grant) })
      return `${path}${id}?${new URLSearchParams(fields.filter(([, value]) => value !== ''))}`
    },
    async fetch(request) {
      const url = new URL(request.url)
      if (!url.pathname.startsWith(path)) return refusal(404, `Links start with ${path}.`)
      if (request.method !== 'GET' && request.method !== 'HEAD')
        return refusal(405, 'A link can only be read.', { allow: 'GET, HEAD' })
      const grant = grantOf(url)
      if (grant === null) return refusal(403, 'The link is not valid.')
      if (secondsLeft(grant) <= 0) return refusal(403, 'The link has expired.')
      return serve(store, grant, request)
    },
  }
}

/** @param {unknown} id @param {import('../types/files').SignOptions} details @returns {Grant} */
function newGrant(id, details) {
  checkNames('sign', details, ['type', 'name', 'ttl'])
  const { type = '', name = '', ttl = TTL_MS } = details
  if (typeof type !== 'string' || (type !== '' && !MEDIA_TYPE.test(type)))
    wrong('type', `must be a media type, such as "image/png", not ${shown('type', type).slice(0, 80)}`)
  if (typeof name !== 'string' || name.length > NAME_LENGTH_MAX)
    wrong('name', `must be a text of at most ${NAME_LENGTH_MAX} characters`)
  if (typeof ttl !== 'number' || !(ttl >= TTL_MS_MIN && ttl <= TTL_MS_MAX))
    wrong('ttl', `must be from ${TTL_MS_MIN} to ${TTL_MS_MAX} milliseconds, not ${shown('ttl', ttl)}`)

  // The end is rounded down, so that a file keeps its link for a while, and the browser finds it in its cache.
  const stepSeconds = Math.floor(ttl / 4000)
  const expires = Math.floor((Date.now() + ttl) / 1000 / stepSeconds) * stepSeconds
  return { id: checkedId(id), expires: String(expires), type, name: name.toWellFormed() }
}

/** @param {Grant} grant */
const secondsLeft = ({ expires }) => Number(expires) - Date.now() / 1000

/** @param {number} status @param {string} message @param {Record<string, string>} [headers] */
const refusal = (status, message, headers = {}) =>
  new Response(message, { status, headers: { 'cache-control': 'no-store', ...headers } })

/** Answers with a file, or with the part of it that the request names. @param {SeekableFileStore} store @param {Grant} grant @param {Request} request */
async function serve(store, grant, request) {
  const size = await store.size(grant.id)
  if (size === null) return refusal(404, 'There is no such file.')
  const etag = etagOf(grant, size)
  // Firefox continues a download on this condition.
  if (!isListed(etag, request.headers.get('if-match') ?? '*')) return refusal(412, 'The file has changed.')
  if (isListed(etag, request.headers.get('if-none-match')?.replaceAll('W/', '') ?? ''))
    return new Response(null, { status: 304, headers: { ...headersOf(grant), etag } })
  const range = rangeOf(request, size, etag)
  if (range !== null && range.start >= range.end)
    return refusal(416, `The file has ${size} bytes.`, { 'content-range': `bytes */${size}` })

  const { start, end } = range ?? { start: 0, end: size }
  const headers = new Headers({ ...headersOf(grant), etag, 'content-length': String(end - start) })
  if (range !== null) headers.set('content-range', `bytes ${start}-${end - 1}/${size}`)
  const init = { status: range === null ? 200 : 206, headers }
  if (request.method === 'HEAD') return new Response(null, init)

  const body = await (range === null ? store.read(grant.id) : store.readRange(grant.id, start, end))
  if (body === null) return refusal(404, 'There is no such file.')
  // The file may have been replaced since its size was read.
  return new Response(ofLength(body, end - start), init)
}

/**
 * Returns a file's validator, without which Chromium neither caches a video nor continues a download. Changed bytes get a new id, so the
 * id identifies them. The size also tells most files apart that were replaced nevertheless.
 *
 * @param {Grant} grant
 * @param {number} size
 */
const etagOf = ({ id }, size) =>
  `"${createHash('sha256').update(`${size} ${id}`).digest('base64url').slice(0, 22)}"`

/** Returns whether the value of a conditional header includes a tag. @param {string} etag @param {string} tags */
const isListed = (etag, tags) => tags.split(',').some((tag) => ['*', etag].includes(tag.trim()))

/**
 * Returns the bytes that a request asks for, or `null` for the whole file. The range is empty if the file has none of those bytes.
 *
 * RFC 9110 allows a server to ignore several ranges. It demands that if `If-Range` names another file.
 *
 * @param {Request} request
 * @param {number} size
 * @param {string} etag
 */
function rangeOf({ method, headers }, size, etag) {
  if (method !== 'GET' || (headers.get('if-range') ?? etag) !== etag) return null
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(headers.get('range') ?? '') ?? []
  if (first === '' && last === '') return null
  // No range can describe the end of an empty file.
  if (first === '' && size === 0) return null
  if (first === '') return { start: Math.max(0, size - Number(last)), end: size }
  if (last === '') return { start: Number(first), end: size }
  if (Number(last) < Number(first)) return null
  return { start: Number(first), end: Math.min(size, Number(last) + 1) }
}

/** @param {Grant} grant */
function headersOf(grant) {
  const { type, name } = grant
  const disposition = SHOWN_TYPE.test(type) ? 'inline' : 'attachment'
  return {
    'content-type': type || 'application/octet-stream',
    'content-disposition': name === '' ? disposition : `${disposition}; ${fileNameParameters(name)}`,
    'accept-ranges': 'bytes',
    'cache-control': `private, max-age=${Math.max(0, Math.floor(secondsLeft(grant)))}`,
    // The bytes come from a user. An SVG image can hold a script, which must not run as the application's page.
    // Chromium's own player needs its origin to load the file. Neither policy allows scripts.
    'content-security-policy': PLAYED_TYPE.test(type) ? 'sandbox allow-same-origin' : 'sandbox',
    'x-content-type-options': 'nosniff',
    'referrer-policy': 'no-referrer',
  }
}

/** Returns a file's name in two forms: in plain letters for tools such as curl, and exactly. @param {string} name */
function fileNameParameters(name) {
  const plain = name.replace(/[^\w .-]/gu, '_')
  // RFC 8187 reserves more characters than `encodeURIComponent` escapes.
  const escaped = encodeURIComponent(name).replace(/['()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16)}`)
  return `filename="${plain}"; filename*=UTF-8''${escaped}`
}

module.exports = { signedLinks }
