// Stores the bytes of files, in a directory or in an S3 bucket. Neither holds a whole file in memory.

import { AwsClient } from 'aws4fetch'
import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { Readable } from 'node:stream'
import { env } from './env.ts'

export interface Store {
  /** The file can be read only once all of it is stored. */
  write(id: string, body: ReadableStream, bytes: number): Promise<void>
  read(id: string): Promise<ReadableStream | null>
  remove(id: string): Promise<void>
}

/** All nodes must see the same directory, so it suits one machine. */
export function directoryStore(directory: string): Store {
  const [whole, partial] = [(id: string) => path.join(directory, id), (id: string) => path.join(directory, `${id}.part`)]
  return {
    async write(id, body) {
      await mkdir(directory, { recursive: true })
      // `Readable.fromWeb` would end the process if the client left before the file was open.
      await writeFile(partial(id), body as any, { flush: true })
        .catch((error) => rm(partial(id), { force: true }).then(() => Promise.reject(error)))
      await rename(partial(id), whole(id))
    },
    async read(id) {
      const file = await open(whole(id)).catch((error) => (error.code === 'ENOENT' ? null : Promise.reject(error)))
      return file && Readable.toWeb(file.createReadStream()) as ReadableStream
    },
    async remove(id) {
      for (const file of [partial(id), whole(id)]) await rm(file, { force: true })
    },
  }
}

export function s3Store(bucketUrl: string, credentials: { accessKeyId: string, secretAccessKey: string, region: string }): Store {
  const s3 = new AwsClient({ ...credentials, service: 's3' })
  async function request(method: string, id: string, init: { headers?: HeadersInit, body?: ReadableStream } = {}) {
    const { url, headers } = await s3.sign(`${bucketUrl}/${id}`, { method, headers: init.headers })
    // To be able to follow a redirect, `fetch` would keep the whole body.
    const response = await fetch(url, { method, headers, body: init.body, duplex: 'half', redirect: 'error', window: null } as RequestInit)
    if (response.ok) return response.body
    const text = await response.text()
    if (method === 'GET' && text.includes('NoSuchKey')) return null
    throw new Error(`S3 answered ${method} with ${response.status}: ${text.slice(0, 200)}`)
  }
  return {
    write: async (id, body, bytes) => (await request('PUT', id, { body, headers: { 'content-length': String(bytes) } }))?.cancel(),
    read: (id) => request('GET', id),
    remove: async (id) => (await request('DELETE', id))?.cancel(),
  }
}

export function openStore(): Store {
  if (process.env.FILES_DIRECTORY) return directoryStore(process.env.FILES_DIRECTORY)
  return s3Store(env('S3_BUCKET_URL'), { accessKeyId: env('S3_KEY_ID'), secretAccessKey: env('S3_SECRET'), region: env('S3_REGION', 'us-east-1') })
}
