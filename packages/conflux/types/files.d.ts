/** The bytes of files, by their ids. An id has 1 to 200 ASCII letters, digits, `_`, `-` and inner dots, and does not start with `-`. */
export interface FileStore {
  /** Stores or replaces a file. It can be read only once it is whole. Rejects, and stores nothing, unless the body has exactly `bytes` bytes. */
  write: (id: string, body: ReadableStream<Uint8Array> | null, bytes: number) => Promise<void>
  /** Resolves with `null` if there is no such file. Read the stream to its end, or cancel it. */
  read: (id: string) => Promise<ReadableStream<Uint8Array> | null>
  /** Removes a file, if it exists. */
  remove: (id: string) => Promise<void>
}

export interface S3Options {
  accessKeyId: string
  secretAccessKey: string
  /** The token of temporary credentials. */
  sessionToken?: string
  /** By default, the region in the URL, or else `us-east-1`. */
  region?: string
}

/** Returns a store in a directory, which it creates. All nodes must see the same directory, so it suits one machine. */
export function directoryStore(directory: string): FileStore

/** Returns a store in a bucket of S3 or a compatible service. The URL may end in a prefix for the objects' keys. */
export function s3Store(bucketUrl: string, options: S3Options): FileStore
