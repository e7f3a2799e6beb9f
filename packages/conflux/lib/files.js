'use strict'
// Stores the bytes of files, in a directory or in an S3 bucket. Neither store holds a whole file in memory.

const { randomUUID } = require('node:crypto')
const fs = require('node:fs/promises')
const path = require('node:path')
const { clearTimeout, setTimeout } = require('node:timers')
const { setTimeout: sleep } = require('node:timers/promises')
const { AwsClient } = require('aws4fetch')
const { checkNames, failure, shown, wrong } = require('./error')

/** @typedef {import('../types/files').FileStore} FileStore */

/** Such an id needs no escaping in a path or a URL. */
const ID = /^\w(?:[\w.-]{0,198}[\w-])?$/

/** S3 asks its clients to repeat a request after these statuses. */
const TRANSIENT = new Set([429, 500, 502, 503, 504])
const PAUSES_MS = [100, 400, 1600]

/** A request without a body is repeated if the bucket has not begun to answer after this long. */
const ANSWER_MS = 10_000

const CHUNK_BYTES = 64 << 10

/** @param {unknown} id */
const checkedId = (id) =>
  typeof id === 'string' && ID.test(id)
    ? id
    : wrong(
        'id',
        `must be 1 to 200 letters, digits, "_", "-" and inner dots, such as a UUID, not ${shown('id', id).slice(0, 80)}`,
      )

/** Passes on a body, and fails before its last bytes if it has another length. @param {unknown} body @param {unknown} bytes */
function ofLength(body, bytes) {
  // A request without bytes has no body.
  body ??= new Blob([]).stream()
  if (!(body instanceof ReadableStream))
    return wrong('body', 'must be a ReadableStream, such as request.body or blob.stream()')
  if (typeof bytes !== 'number' || !Number.isSafeInteger(bytes) || bytes < 0)
    return wrong('bytes', `must be the length of the body, not ${String(bytes)}`)
  let count = 0
  /** @type {Uint8Array | undefined} */
  let last
  return body.pipeThrough(
    new TransformStream({
      transform(chunk, output) {
        if (!(chunk instanceof Uint8Array)) wrong('body', `must yield bytes, not a ${typeof chunk}`)
        count += chunk.length
        if (count > bytes) throw failure('invalid', `the body has more than the announced ${bytes} bytes`)
        // S3 stores the object as soon as it has the announced bytes.
        if (count < bytes) output.enqueue(chunk)
        else last ??= chunk
      },
      flush(output) {
        if (count < bytes) throw failure('invalid', `the body has ended after ${count} of ${bytes} bytes`)
        if (last) output.enqueue(last)
      },
    }),
  )
}

/** @param {any} error */
const unlessMissing = (error) => (error.code === 'ENOENT' ? null : Promise.reject(error))

/** Makes the directory's entries durable. Windows cannot open a directory for that. @param {string} directory */
async function sync(directory) {
  const handle = process.platform === 'win32' ? null : await fs.open(directory).catch(unlessMissing)
  await handle?.sync().finally(() => handle.close())
}

/** `Readable.toWeb` would end the process if its reader cancelled during a read. @param {fs.FileHandle} file @returns {ReadableStream<Uint8Array>} */
const streamOf = (file) =>
  new ReadableStream({
    async pull(output) {
      const { buffer, bytesRead } = await file
        .read(Buffer.allocUnsafe(CHUNK_BYTES), 0, CHUNK_BYTES, null)
        .catch((error) => file.close().then(() => Promise.reject(error)))
      if (bytesRead > 0)
        return output.enqueue(
          bytesRead === CHUNK_BYTES ? buffer : new Uint8Array(buffer.subarray(0, bytesRead)),
        )
      await file.close()
      return output.close()
    },
    cancel: () => file.close(),
  })

/** @param {string} directory @returns {FileStore} */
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
        await fs.mkdir(partial, { recursive: true })
        // `Readable.fromWeb` would end the process if the client left before the file was open.
        const file = await fs.open(source, 'wx')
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

/** @param {string} bucketUrl @param {import('../types/files').S3Options} options @returns {FileStore} */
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

  /** @param {string} method @param {string} id @param {{ headers?: HeadersInit, body?: ReadableStream }} init @returns {Promise<ReadableStream | null>} */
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
    if (response?.ok) return response.body
    const text = (await response?.text()) ?? ''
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
      await (
        await request(
          'PUT',
          name,
          bytes === 0 ? {} : { body: checked, headers: { 'content-length': String(bytes) } },
        )
      )?.cancel()
    },
    read: async (id) => request('GET', checkedId(id)),
    remove: async (id) => (await request('DELETE', checkedId(id)))?.cancel(),
  }
}

module.exports = { directoryStore, s3Store }
