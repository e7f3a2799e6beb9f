/**
 * Stores for the bytes of files, in a directory or in S3, and signed links to those files. It runs in Node. The guide is `docs/guide/files.md`.
 *
 * @module conflux/files
 */

/**
 * The bytes of files, by their ids. An id has 1 to 200 ASCII letters, digits, `_`, `-` and inner dots, and does not start with `-`. A wrong
 * id or length rejects with the code `invalid`.
 */
export interface FileStore {
  /** Stores or replaces a file. It can be read only once it is whole. Rejects, and stores nothing, unless the body has exactly `bytes` bytes. */
  write: (id: string, body: ReadableStream<Uint8Array> | null, bytes: number) => Promise<void>
  /** Resolves with `null` if there is no such file. Read the stream to its end, or cancel it. */
  read: (id: string) => Promise<ReadableStream<Uint8Array> | null>
  /** Removes a file, if it exists. */
  remove: (id: string) => Promise<void>
}

/** A store that also reads parts of files, as {@link signedLinks} needs. */
export interface SeekableFileStore extends FileStore {
  /** Resolves with the number of a file's bytes, or with `null` if there is no such file. */
  size: (id: string) => Promise<number | null>
  /** Like `read`, for the bytes from `start` up to but not including `end`. The stream ends early if the file does. */
  readRange: (id: string, start: number, end: number) => Promise<ReadableStream<Uint8Array> | null>
}

/** The credentials and the region of a bucket. */
export interface S3Options {
  /** The id of the access key. The key needs the right to list the bucket, because S3 otherwise answers 403 for a missing file. */
  accessKeyId: string
  /** The secret of the access key. */
  secretAccessKey: string
  /** The token of temporary credentials. */
  sessionToken?: string
  /** The bucket's region. By default, it comes from the host in the URL, or else is `us-east-1`. */
  region?: string
}

/**
 * Returns a store in a directory, which it creates. All nodes must see the same directory, so it suits one machine.
 * Only the user of the process has access to the directories and files that the store creates.
 *
 * The store keeps unfinished files in the subdirectory `.partial`. `remove` also deletes the unfinished files that a crash has left there.
 * On macOS and Windows, the store ignores the case of ids.
 */
export function directoryStore(directory: string): SeekableFileStore

/**
 * Returns a store in a bucket of S3 or a compatible service. The URL names the bucket in its host or its path, and may end in a prefix for
 * the objects' keys.
 *
 * Reads and `remove` try four times after a lost connection or a transient error of S3. `write` tries once, because a stream cannot be
 * repeated. A write is one request, which S3 limits to 5 GB.
 */
export function s3Store(bucketUrl: string, options: S3Options): SeekableFileStore

/** The options of {@link signedLinks}. */
export interface LinkOptions {
  /** A random text of at least 32 characters, which all nodes share. A new secret makes all earlier links invalid. */
  secret: string | undefined
  /** The start of each link, which begins and ends with a slash. The default is `/api/links/`. */
  path?: string
}

/** The details of one link. They are signed, so the holder of the link cannot change them. */
export interface SignOptions {
  /** The file's media type, such as `image/png`. A browser that opens the link shows images, videos and sounds, and saves other files. */
  type?: string | undefined
  /** The name under which a browser saves the file, with at most 255 characters. */
  name?: string | undefined
  /**
   * The longest time for which the link works, in milliseconds, from 4 seconds to 7 days. The default is one hour. The link lasts at least three quarters of
   * that time, because its end is rounded. A file thus keeps one link for a while, which browsers can cache.
   */
  ttl?: number | undefined
}

/** Creates links to the files of one store, and answers the requests for them. */
export interface SignedLinks {
  /** The start of each link. */
  readonly path: string
  /** Returns a link, as a path with a query. Anyone who has the link can read the file until the link expires, so check the user first. */
  sign: (id: string, options?: SignOptions) => string
  /**
   * Answers `GET` and `HEAD` for a link, with the file's size, and with the range of bytes that the request names, if it names one.
   * The `ETag` depends on the file's id and size, and is compared with `If-Match`, `If-None-Match` and `If-Range`.
   * The status is 403 for a link that is changed or expired, and 404 for a missing file. No script in a file can run.
   */
  fetch: (request: Request) => Promise<Response>
}

/** Returns the links to the files of a store. `<img>`, `<video>` and `<a>` can load such a link, because it needs no token. */
export function signedLinks(store: SeekableFileStore, options: LinkOptions): SignedLinks
