'use strict'
// One request to `fetch`, and its response. `exchange.rs` is the other side.

const { FRAME } = require('./server-link')

/** Each side may send this many bytes of a body before the other has granted more. */
const WINDOW_BYTES = 256 << 10

/** A larger part of a body is split. */
const PART_BYTES = WINDOW_BYTES / 4

/** A GET whose `signal` is created on first use, and so is not that of its copies. Passing one to the constructor takes longer than most functions. */
class LazyRequest extends Request {
  #abortion

  /** @param {string} url @param {RequestInit} init @param {() => AbortSignal} abortion */
  constructor(url, init, abortion) {
    super(url, init)
    this.#abortion = abortion
  }

  get signal() {
    return #abortion in this ? this.#abortion() : super.signal
  }
}

/** @param {any} response @returns {Response} */
function checkedResponse(response) {
  if (typeof response?.headers?.get !== 'function' || !(response.status >= 200)) {
    throw new TypeError(`fetch must return a Response, such as Response.json(value), not ${response === undefined ? response : `a value of the type ${typeof response}`}`)
  }
  if (response.bodyUsed || response.body?.locked) throw new TypeError('fetch returned a Response whose body was read already')
  return response
}

class Exchange {
  #link
  #id
  /** @type {AbortController | undefined} */
  #controller
  #isCancelled = false
  /** The body of the request, until it has ended. @type {ReadableStreamDefaultController<Uint8Array> | undefined} */
  #upload
  /** The bytes of the request's body that were received, and those for which the node has been granted new ones. */
  #received = 0
  #granted = 0
  /** @type {ReadableStreamDefaultReader<Uint8Array> | undefined} */
  #download
  #credit = WINDOW_BYTES
  /** @type {((value: void) => void) | undefined} */
  #onCredit

  /** @param {InstanceType<typeof import('./server-link').Link>} link @param {number} id */
  constructor(link, id) {
    this.#link = link
    this.#id = id
  }

  /** Calls `fetch`, and sends its response. It never rejects. @param {any[]} head as `describe` writes it @param {(request: Request) => unknown} fetch */
  async run([method, url, headers, hasBody], fetch) {
    let request
    try {
      request = method === 'GET' ? new LazyRequest(url, { headers }, () => this.#signal())
        : new Request(url, /** @type {RequestInit} */ ({ method, headers, body: hasBody ? this.#uploadStream() : null, duplex: 'half', signal: this.#signal() }))
    } catch {
      return this.#respond(new Response('Bad Request', { status: 400 }))
    }
    let response
    try {
      response = checkedResponse(await fetch(request))
    } catch (error) {
      this.#report(request, error)
      response = new Response('Internal Server Error', { status: 500 })
    }
    await this.#respond(response).catch((error) => {
      this.#report(request, error)
      this.#link.send(FRAME.cancel, this.#id)
      this.cancel()
    })
    this.#endUpload(() => new Error('the response has ended before the request'))
  }

  /** @param {Request} request @param {unknown} error */
  #report({ method, url }, error) {
    // The query may hold a secret.
    if (!this.#isCancelled) console.error('%s', `${method} ${new URL(url).pathname} failed:`, error)
  }

  #signal() {
    this.#controller ??= new AbortController()
    if (this.#isCancelled) this.#controller.abort()
    return this.#controller.signal
  }

  /** @returns {ReadableStream<Uint8Array>} */
  #uploadStream() {
    const pull = (/** @type {ReadableStreamDefaultController} */ { desiredSize }) => {
      const taken = this.#received - (WINDOW_BYTES - (desiredSize ?? 0)) - this.#granted
      if (taken < WINDOW_BYTES / 2) return
      this.#granted += taken
      this.#link.send(FRAME.credit, this.#id, new Uint8Array(Uint32Array.of(taken).buffer))
    }
    const source = { start: (/** @type {any} */ controller) => void (this.#upload = controller), pull, cancel: () => void (this.#upload = undefined) }
    return new ReadableStream(source, { highWaterMark: WINDOW_BYTES, size: (part) => part.length })
  }

  /** @param {() => Error} reason */
  #endUpload(reason) {
    this.#upload?.error(reason())
    this.#upload = undefined
  }

  /** @param {Response} response */
  async #respond({ status, headers, body }) {
    if (this.#isCancelled) return body?.cancel()
    this.#link.send(FRAME.head, this.#id, JSON.stringify({ status, headers: [...headers], hasBody: body !== null }))
    if (body === null) return undefined
    const reader = this.#download = body.getReader()
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      const part = read.value
      if (!ArrayBuffer.isView(part)) throw new TypeError(`the body of a Response must consist of Uint8Arrays, not of a ${typeof part}`)
      for (let at = 0; at < part.length && !this.#isCancelled; at += PART_BYTES) {
        if (this.#credit <= 0) await new Promise((resolve) => { this.#onCredit = resolve })
        const piece = part.length <= PART_BYTES ? part : part.subarray(at, at + PART_BYTES)
        this.#credit -= piece.length
        this.#link.send(FRAME.data, this.#id, piece)
      }
    }
    // A body that is cut off must not look complete.
    return this.#link.send(this.#isCancelled ? FRAME.cancel : FRAME.end, this.#id)
  }

  /** Handles a later frame of the request. @param {number} kind @param {Buffer} payload */
  receive(kind, payload) {
    if (kind === FRAME.data) {
      this.#received += payload.length
      // A copy, so that the function cannot reach other requests' bytes through the buffer.
      this.#upload?.enqueue(new Uint8Array(payload))
    } else if (kind === FRAME.end) {
      this.#upload?.close()
      this.#upload = undefined
    } else if (kind === FRAME.credit) {
      this.#credit += payload.readUInt32LE(0)
      this.#onCredit?.()
    }
  }

  /** Ends the exchange, because the client has left or has broken a limit. */
  cancel() {
    this.#isCancelled = true
    this.#endUpload(() => new DOMException('the request was aborted, or its body exceeds the limit', 'AbortError'))
    this.#controller?.abort()
    this.#download?.cancel().catch(() => {})
    this.#onCredit?.()
  }
}

module.exports = { Exchange, checkedResponse }
