// The routes that run both here and under @hono/node-server. Each request's header `x-plan` says what its handler does.
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { built } from '../../lib/native.js'

const LARGE_FILE = built('conflux')

export const routes = { '/api/': { bodyBytes: 20_000_000 } }

const storage = new AsyncLocalStorage()

/** The records of the handlers, by the ids of their plans. */
const records = new Map()

export const bytesOf = (size) => Buffer.alloc(size, 'conflux é\n')
export const hashOf = (bytes) => `${bytes.length} ${createHash('md5').update(bytes).digest('hex')}`

const partsOf = (size, partSize) =>
  Array.from({ length: Math.ceil(size / partSize) }, (_, nth) =>
    bytesOf(Math.min(partSize, size - nth * partSize)),
  )

const streamOf = (parts, end = (controller) => controller.close()) =>
  new ReadableStream({
    pull: (controller) => (parts.length > 0 ? controller.enqueue(parts.shift()) : end(controller)),
  })

export const BODIES = {
  none: () => null,
  text: ({ size }) => 'x'.repeat(size),
  bytes: ({ size }) => bytesOf(size),
  blob: ({ size }) => new Blob([bytesOf(size)]),
  stream: ({ size }) => streamOf(partsOf(size, 20_000)),
  late: ({ size }) =>
    streamOf(partsOf(size, 300_000), (controller) => sleep(10).then(() => controller.close())),
  strings: ({ size }) => streamOf(partsOf(size, 50_000).map((part) => 'y'.repeat(part.length))),
  file: ({ size }) => fs.createReadStream(LARGE_FILE, { start: 1, end: size || 1 }),
  toWeb: ({ size }) => Readable.toWeb(fs.createReadStream(LARGE_FILE, { start: 1, end: size || 1 })),
}

export const FAILURES = {
  throws() {
    throw new Error('planned')
  },
  'throws a value'() {
    throw Object.create(null)
  },
  'fails at once': () => new Response(streamOf([], (controller) => controller.error(new Error('planned')))),
  'fails midway': () =>
    new Response(
      streamOf(partsOf(1000, 100), (controller) =>
        sleep(10).then(() => controller.error(new Error('planned'))),
      ),
    ),
  'lacks its file': () => new Response(fs.createReadStream('missing')),
}

/** The failures that the peer does not survive, or does not notice. */
export const ODDITIES = {
  'no response': () => 'text',
  'an error that cannot be printed'() {
    throw {
      [Symbol.for('nodejs.util.inspect.custom')]() {
        throw new Error('planned')
      },
    }
  },
  'a huge header': () => new Response('', { headers: { a: 'x'.repeat(9_000_000) } }),
  'a control character': () => new Response('', { headers: { a: 'a\u0001' } }),
  'a wrong length': () => new Response('abc', { headers: { 'content-length': '-1' } }),
  'too many bytes': () => new Response('abc', { headers: { 'content-length': '2' } }),
  'too few bytes': () =>
    new Response(streamOf(partsOf(100_000, 100)), { headers: { 'content-length': '200000' } }),
  'a part that is a number': () => new Response(streamOf([7])),
}

async function read(request, how) {
  if (how === 'all' || how === 'afterwards') return hashOf(Buffer.from(await request.arrayBuffer()))
  const reader = how === 'none' ? undefined : request.body?.getReader()
  await reader?.read()
  if (how === 'and cancels') await reader?.cancel()
  return 'unread'
}

/** Resolves once a condition holds. It does not keep a failed test's process alive. */
async function until(condition) {
  while (!condition()) await sleep(5, undefined, { ref: false })
}

export async function fetch(request, { address }) {
  const url = new URL(request.url)
  if (url.pathname === '/api/record') {
    const id = url.searchParams.get('id')
    const isAborted = url.searchParams.has('aborted')
    await until(() => records.get(id)?.body !== undefined && (!isAborted || records.get(id).signal.aborted))
    await records.get(id).ended
    return Response.json({ ...records.get(id), signal: records.get(id).signal.aborted, ended: undefined })
  }
  if (url.pathname === '/api/started')
    return until(() => records.has(url.searchParams.get('id'))).then(() => Response.json(null))
  if (url.pathname === '/api/passed') {
    const response = await globalThis.fetch(url.searchParams.get('url'))
    return url.searchParams.has('copy') ? new Response(response.body, response) : response
  }
  if (url.pathname === '/api/visitor')
    return Response.json([address, request.url, request.headers.get('x-forwarded-host')])
  if (url.pathname === '/api/samples')
    return new Response(streamOf([Int16Array.of(1, -2).subarray(1), Uint8Array.of(7).buffer]))
  const plan = JSON.parse(request.headers.get('x-plan'))
  const headers = Object.fromEntries(
    ['cookie', 'x-twice', 'content-type'].map((name) => [name, request.headers.get(name)]),
  )
  const record = {
    method: request.method,
    path: url.pathname + url.search,
    headers,
    store: storage.getStore() ?? null,
    signal: request.signal,
  }
  records.set(plan.id, record)
  storage.enterWith(plan.id)
  const reading = read(request, plan.reads)
    .catch(() => 'broken')
    .then((body) => {
      record.body = body
    })
  if (plan.reads !== 'afterwards') await reading
  if (plan.failure) return { ...FAILURES, ...ODDITIES }[plan.failure]()
  if (plan.stalls) return new Response(new ReadableStream())
  if (plan.abort === 'waiting') await until(() => request.signal.aborted)
  if (plan.abort === 'download') {
    let cancel
    record.ended = new Promise((resolve) => {
      cancel = resolve
    })
    return new Response(
      new ReadableStream({
        pull: (controller) =>
          (plan.size > 1000 || !record.hasSent) && (record.hasSent = !controller.enqueue(bytesOf(1000))),
        cancel,
      }),
    )
  }
  const own = [
    ['content-type', 'text/x-planned'],
    ['set-cookie', 'a=1'],
    ['set-cookie', 'b=2, c'],
    ['x-own', 'a  b'],
  ]
  const length = plan.body === 'file' || plan.body === 'toWeb' ? plan.size || 1 : plan.size
  if (plan.hasLength && plan.body !== 'none') own.push(['content-length', String(length)])
  return new Response(BODIES[plan.body](plan), { status: plan.status, headers: own })
}
