'use strict'
// Stores the bytes of files, in a directory or in an S3 bucket. Neither store holds a whole file in memory.

const { randomUUID } = require('node:crypto')
const fs = require('node:fs/promises')
const path = require('node:path')
const { clearTimeout, setTimeout } = require('node:timers')
const { setTimeout: sleep } = require('node:timers/promises')
const { AwsClient } = require('aws4fetch')
const { checkNames, shown, wrong } = require('./error')
const { checkRange, checkedId, ofLength } = require('./file-checks')
const { signedLinks } = require('./file-links')

/** @typedef {import('../types/files').SeekableFileStore} SeekableFileStore */

/** S3 asks its clients to repeat a request after these statuses. */
const TRANSIENT = new Set([429, 500, 502, 503, 504])
const PAUSES_MS = [100, 400, 1600]

/** A request without a body is repeated if the bucket has not begun to answer after this long. */
const ANSWER_MS = 10_000

const CHUNK_BYTES = 64 << 10

/** @param {any} error */
const unlessMissing = (error) => (error.code === 'ENOENT' ? null : Promise.reject(error))

/** Makes the directory's entries durable. Windows cannot open a directory for that. @param {string} directory */
async function sync(directory) {
  const handle = process.platform === 'win32' ? null : await fs.open(directory).catch(unlessMissing)
  await handle?.sync().finally(() => handle.close())
}

/**
 * Returns the bytes of a file from `start` to before `end`. `Readable.toWeb` would end the process if its reader cancelled during a read.
 *
 * @param {fs.FileHandle} file @returns {ReadableStream<Uint8Array>}
 */
function streamOf(file, start = 0, end = Infinity) {
  let position = start
  return new ReadableStream({
    async pull(output) {
      const length = Math.min(CHUNK_BYTES, end - position)
      const { buffer, bytesRead } = await file
        .read(Buffer.allocUnsafe(CHUNK_BYTES), 0, length, position)
        .catch((error) => file.close().then(() => Promise.reject(error)))
      position += bytesRead
      if (bytesRead > 0)
        return output.enqueue(
          bytesRead === CHUNK_BYTES ? buffer : new Uint8Array(buffer.subarray(0, bytesRead)),
        )
      await file.close()
      return output.close()
    },
    cancel: () => file.close(),
  })
}

/** @param {string} directory @returns {SeekableFileStore} */
function directoryStore(directory) {
  if (typeof directory !== 'string' || directory === '')
    wrong('directoryStore', `takes the path of a directory, not ${shown('directory', directory)}`)
  const whole = path.resolve(directory)
  const partial = path.resolve(directory, '.partial')
  return {
    async write(id, body, bytes) {
      // Two writes of one id must not share a file.
      const target = path.join(whole, checkedId(id))
      const source = path.join(partial, `${id}+${randomUUID()}`)
      const checked = ofLength(body, bytes)
      try {
        await fs.mkdir(partial, { recursive: true, mode: 0o700 })
        // `Readable.fromWeb` would end the process if the client left before the file was open.
        const file = await fs.open(source, 'wx', 0o600)
        await file
          .writeFile(/** @type {any} */ (checked))
          .then(() => file.sync())
          .finally(() => file.close())
        await fs.rename(source, target)
      } catch (error) {
        await Promise.allSettled([checked.cancel(error), fs.rm(source, { force: true })])
        throw error
      }
      await sync(whole)
    },
    async read(id) {
      const file = await fs.open(path.join(whole, checkedId(id))).catch(unlessMissing)
      return file && streamOf(file)
    },
    async readRange(id, start, end) {
      checkRange(start, end)
      const file = await fs.open(path.join(whole, checkedId(id))).catch(unlessMissing)
      return file && streamOf(file, start, end)
    },
    async size(id) {
      const stats = await fs.stat(path.join(whole, checkedId(id))).catch(unlessMissing)
      return stats && stats.size
    },
    async remove(id) {
      const start = `${checkedId(id)}+`
      const parts = ((await fs.readdir(partial).catch(unlessMissing)) ?? []).filter((name) =>
        name.startsWith(start),
      )
      await Promise.all(parts.map((name) => fs.rm(path.join(partial, name), { force: true })))
      await fs.rm(path.join(whole, id), { force: true })
      await sync(whole)
    },
  }
}

/** @param {string} bucketUrl @param {import('../types/files').S3Options} options @returns {SeekableFileStore} */
function s3Store(bucketUrl, options) {
  const bucket = URL.canParse(bucketUrl) ? new URL(bucketUrl) : null
  if (
    !bucket ||
    !/^https?:$/.test(bucket.protocol) ||
    bucket.search ||
    bucket.hash ||
    bucket.username ||
    bucket.password
  ) {
    return wrong(
      's3Store',
      'takes the URL of a bucket, such as https://NAME.s3.eu-west-1.amazonaws.com, without a query or credentials',
    )
  }
  checkNames('s3Store', options ?? {}, ['accessKeyId', 'secretAccessKey', 'sessionToken', 'region'])
  for (const name of /** @type {const} */ (['accessKeyId', 'secretAccessKey'])) {
    if (typeof options?.[name] !== 'string' || options[name] === '') wrong(name, 'is required by s3Store')
  }
  const s3 = new AwsClient({ ...options, service: 's3' })
  // In a path, some providers take a plus for a space, and others do not.
  const base = bucket.href.replace(/\/+$/, '').replaceAll('+', '%2B')

  /**
   * Resolves with `null` if there is no such file. For a range beyond the file's end, the response has the status 416 and no body.
   *
   * @param {string} method @param {string} id @param {{ headers?: HeadersInit, body?: ReadableStream }} init @returns {Promise<Response | null>}
   */
  async function request(method, id, init = {}, [pause, ...pauses] = PAUSES_MS) {
    const { url, headers } = await s3.sign(`${base}/${id}`, {
      method,
      headers: init.headers,
    })
    const patience = new AbortController()
    const giveUp = () => patience.abort(new Error(`there was no answer within ${ANSWER_MS / 1000} s`))
    const timer = init.body ? undefined : setTimeout(giveUp, ANSWER_MS)
    // To be able to follow a redirect, `fetch` would keep the whole body.
    const sent = fetch(
      url,
      /** @type {RequestInit} */ ({
        method,
        headers,
        body: init.body,
        duplex: 'half',
        redirect: 'error',
        signal: patience.signal,
        window: null,
      }),
    ).finally(() => clearTimeout(timer))
    // A stream cannot be sent twice.
    const mayRepeat = !init.body && pause !== undefined
    const response = await sent.catch((/** @type {any} */ error) => {
      if (error.cause?.code === 'invalid') throw error.cause
      if (error.cause?.message === 'unexpected redirect')
        throw new Error(
          `S3 has redirected ${method} of ${id}: the URL ${bucket?.origin} must name the bucket's region`,
        )
      if (mayRepeat) return null
      throw new Error(
        `${method} of ${id} at ${bucket?.origin} has failed: ${error.cause?.message ?? error.message}`,
        { cause: error },
      )
    })
    if (response?.ok) return response
    const text = (await response?.text()) ?? ''
    if (response?.status === 416 && headers.has('range')) return new Response(null, { status: 416 })
    if (!response || (mayRepeat && TRANSIENT.has(response.status)))
      return sleep(pause).then(() => request(method, id, init, pauses))
    // The rest of the answer may have the signed headers.
    const [code, message] = ['Code', 'Message'].map(
      (name) => new RegExp(`<${name}>([^<]{0,300})`).exec(text)?.[1] ?? '',
    )
    if (method !== 'PUT' && code === 'NoSuchKey') return null
    throw new Error(`S3 answered ${method} of ${id} with ${response.status} ${code}: ${message}`)
  }

  return {
    async write(id, body, bytes) {
      const name = checkedId(id)
      const checked = ofLength(body, bytes)
      // A request without bytes is complete at once, so the body must end before it.
      if (bytes === 0) await new Response(checked).arrayBuffer()
      const init = bytes === 0 ? {} : { body: checked, headers: { 'content-length': String(bytes) } }
      const response = await request('PUT', name, init)
      await response?.body?.cancel()
    },
    async read(id) {
      const response = await request('GET', checkedId(id))
      return response && response.body
    },
    async readRange(id, start, end) {
      checkRange(start, end)
      const response = await request('GET', checkedId(id), {
        headers: { range: `bytes=${start}-${end - 1}` },
      })
      if (response === null) return null
      // Some services ignore a range that covers the whole file.
      const isWhole = start === 0 && Number(response.headers.get('content-length') ?? Infinity) <= end
      if (response.status === 200 && !isWhole) {
        await response.body?.cancel()
        throw new Error(`S3 at ${bucket.origin} has ignored the range in GET of ${id}`)
      }
      return response.body ?? new Blob([]).stream()
    },
    async size(id) {
      // The answer to HEAD has no body, so it would not tell a missing file from a missing bucket.
      const response = await request('GET', checkedId(id), { headers: { range: 'bytes=0-0' } })
      if (response === null) return null
      // Cancelling would close the connection.
      await (response.status === 206 ? response.arrayBuffer() : response.body?.cancel())
      if (response.status === 416) return 0
      const { headers, status } = response
      const size =
        status === 206 ? headers.get('content-range')?.split('/')[1] : headers.get('content-length')
      if (!/^\d{1,15}$/.test(size ?? ''))
        throw new Error(`S3 at ${bucket.origin} has not named the size of ${id}`)
      return Number(size)
    },
    async remove(id) {
      const response = await request('DELETE', checkedId(id))
      await response?.body?.cancel()
    },
  }
}

module.exports = { directoryStore, s3Store, signedLinks }
