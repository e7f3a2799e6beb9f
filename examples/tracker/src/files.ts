// Keeps the bytes of an attachment on the device until they are uploaded. The call that records the file waits in the outbox.

import { ConfluxError } from 'conflux/users'
import { filePathOf, filePrefixOf, keyOf as projectKeyOf, projectRoom } from '../rules.ts'
import { client, failures } from './client.ts'

const WAITING_BYTES_MAX = 200_000_000
const RETRY_MS = 10_000

/** A query can overtake the call that records a file, if the outbox is slow to load. A rejection is final only after this time. */
const REJECTED_MS = 60_000

type Room = ReturnType<typeof projectRoom>
type WaitingFile = { room: Room; id: number; file: string; bytes: number }

/** The time of the first rejection of each file that no call in the outbox names. */
const rejectedAt = new Map<string, number>()

/** Each user has a cache of their own, whose keys hold the records. */
export const cacheName = () => `files of ${client.caller}`
const keyOf = (waiting: WaitingFile) => `/waiting?${encodeURIComponent(JSON.stringify(waiting))}`

async function filesIn(cache: Cache): Promise<WaitingFile[]> {
  const keys = await cache.keys()
  return keys.map(({ url }) => JSON.parse(decodeURIComponent(new URL(url).search.slice(1))))
}

/** Resolves once the device has stored both the file and its call. */
export async function attach(room: Room, id: number, blob: File): Promise<void> {
  const cache = await caches.open(cacheName())
  const file = filePrefixOf(room, id) + crypto.randomUUID()
  const waiting = { room, id, file, bytes: blob.size }
  // The lock keeps `sendAll` from finding a file whose call is not stored yet.
  await navigator.locks.request('files', async () => {
    const bytes = (await filesIn(cache)).reduce((sum, other) => sum + other.bytes, blob.size)
    if (bytes > WAITING_BYTES_MAX) throw new Error('Too many files are waiting for the network.')
    await cache.put(keyOf(waiting), new Response(blob))
    await client.room(room).enqueue('attach', [id, file, { name: blob.name, bytes: blob.size }])
  })
  void sendAll()
}

/** Uploads a file unless that has happened. Returns whether the device can delete it. */
async function send(cache: Cache, waiting: WaitingFile): Promise<boolean> {
  const { room, id, file } = waiting
  const doing = `Uploading a file to ${projectKeyOf(room)}-${id}`
  try {
    // A query runs after the waiting calls.
    const { waitsFor } = await client.room(room).query('file', [id, file])
    if (waitsFor === undefined) return true
    const body = await (await cache.match(keyOf(waiting)))?.blob()
    const { status } = await client.fetch(filePathOf(room, id, file), { method: 'PUT', body })
    // A proxy's own page can have the status 200.
    const isStored = status === 204
    if (isStored) failures.dismiss(doing)
    else failures.add(doing, new Error(`The server has answered with ${status}. The page will try again.`))
    return isStored
  } catch (error) {
    const isRejected = error instanceof ConfluxError && error.code === 'rejected'
    if (!isRejected || !isAbandoned(file)) return false
    // A file is missing if a user has removed it, or has dismissed its failed call.
    if (Object(error.data).isMissing) failures.dismiss(doing)
    else failures.add(doing, error)
    return true
  }
}

/** Returns whether a file that the cluster does not know is needed no more. A failed call keeps its file until it is dismissed. */
function isAbandoned(file: string): boolean {
  const { waiting, failed } = client.outbox
  if ([...waiting, ...failed].some((call) => call.method === 'attach' && call.args[1] === file)) return false
  const since = rejectedAt.get(file) ?? performance.now()
  rejectedAt.set(file, since)
  return performance.now() - since > REJECTED_MS
}

/** One tab sends at a time, so that no file is uploaded twice. */
async function sendAll(): Promise<void> {
  if (client.status() !== 'ready') return
  await navigator.locks.request('uploads', { ifAvailable: true }, async (lock) => {
    const name = cacheName()
    if (lock === null || !(await caches.has(name))) return
    const cache = await caches.open(name)
    for (const waiting of await navigator.locks.request('files', () => filesIn(cache))) {
      // A rejection for the next user of the device says nothing about this user's file.
      if (name !== cacheName()) return
      if (await send(cache, waiting)) await cache.delete(keyOf(waiting))
    }
  })
}

export const hasWaitingFiles = async (): Promise<boolean> =>
  (await caches.has(cacheName())) && (await filesIn(await caches.open(cacheName()))).length > 0

client.subscribe(sendAll)
setInterval(sendAll, RETRY_MS)
