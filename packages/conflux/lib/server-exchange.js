'use strict'
// One HTTP request to `fetch`, and its response. Both bodies stream, each as fast as its receiver reads it.

const { clearTimeout, setTimeout } = require('node:timers')
const { newContext } = require('./async-context')
const { printError } = require('./error')
const { FRAME, WINDOW_BYTES } = require('./server-link')
const { bytesOf, checkedResponse, headOf, isEncoded } = require('./server-response')
const { Upload } = require('./server-upload')
const { describeThrown } = require('./thrown')

/** A larger part of a body is split. */
const PART_BYTES = WINDOW_BYTES / 4

/** A body is cancelled once its pending read has ended, or after this time. Node's own streams throw if they end just after they were cancelled. */
const READ_MS_MAX = 100

/** A body that has given all bytes of its Content-Length is cancelled unless it ends within this time. */
const END_MS_MAX = 10_000

const SERVER_ERROR = { status: 500, headers: [['content-type', 'text/plain;charset=UTF-8']] }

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

class Exchange {
  #link
  #id
  #onEnd
  #printsErrors
  /** All code of the application runs in it, also its listeners. */
  #context = newContext()
  /** @type {AbortController | undefined} */
  #controller
  #isCancelled = false
  /** Whether the node has the whole response. */
  #isAnswered = false
  /** @type {InstanceType<typeof Upload> | undefined} */
  #upload
  /** @type {ReadableStreamDefaultReader<unknown> | undefined} */
  #download
  /** The head of the response until it is sent. A body that ends at once can still give it a length, and one that fails at once a status. @type {import('./server-response').Head | undefined} */
  #head
  /** The first part of the body, which waits with the head. @type {Uint8Array | undefined} */
  #first
  #hasBegun = false
  /** @type {NodeJS.Timeout | undefined} */
  #lateEnd
  #credit = WINDOW_BYTES
  /** @type {((value: void) => void) | undefined} */
  #onCredit

  /**
   * @param {InstanceType<typeof import('./server-link').Link>} link
   * @param {number} id
   * @param {boolean} printsErrors whether an error is printed although the node reports it
   * @param {() => void} onEnd is called once both bodies have ended
   */
  constructor(link, id, printsErrors, onEnd) {
    this.#printsErrors = printsErrors
    this.#link = link
    this.#id = id
    this.#onEnd = onEnd
  }

  /** Calls `fetch`, and sends its response. @param {any[]} head as `describe` writes it @param {(request: Request) => unknown} fetch */
  start(head, fetch) {
    void this.#context.runInAsyncScope(this.#run, this, head, fetch)
  }

  /** It never rejects. @param {any[]} head @param {(request: Request) => unknown} fetch */
  async #run([method, url, headers, hasBody], fetch) {
    if (hasBody) this.#upload = new Upload(this.#link, this.#id)
    let request
    try {
      request =
        method === 'GET'
          ? new LazyRequest(url, { headers }, () => this.#signal())
          : new Request(
              url,
              /** @type {RequestInit} */ ({
                method,
                headers,
                body: this.#upload?.stream ?? null,
                duplex: 'half',
                signal: this.#signal(),
              }),
            )
    } catch {
      // `Request` refuses some methods, such as TRACE.
    }
    try {
      await this.#respond(
        request === undefined
          ? new Response('Bad Request', { status: 400 })
          : checkedResponse(await fetch(request)),
        method === 'HEAD',
      )
    } catch (error) {
      this.#fail(`${method} ${url.replace(/^\w+:\/\/[^/]*|\?.*/g, '')} failed:`, error)
    }
    clearTimeout(this.#lateEnd)
    void this.#cancelDownload()
    if (this.#upload === undefined) this.#onEnd()
    else this.#upload.finish(this.#onEnd)
  }

  /** Reports an error, and ends the response so that it does not look complete. @param {string} line lacks the query, which may hold a secret @param {unknown} error */
  #fail(line, error) {
    if (this.#isCancelled) return
    // The node has forgotten a request that is answered, and makes no report.
    if (this.#printsErrors || this.#isAnswered) printError(line, error)
    if (this.#isAnswered) return
    this.#link.send(FRAME.failure, this.#id, JSON.stringify(describeThrown(error)))
    if (this.#hasBegun) return this.cancel()
    this.#head = { ...SERVER_ERROR, length: undefined }
    this.#first = Buffer.from('Internal Server Error')
    this.#end()
  }

  #signal() {
    this.#controller ??= new AbortController()
    if (this.#isCancelled) this.#controller.abort()
    return this.#controller.signal
  }

  /** @param {Response} response @param {boolean} isHead */
  async #respond(response, isHead) {
    const reader = (this.#download = response.body?.getReader())
    // Even a body that is not wanted is read once. A file's stream would otherwise stay open, or fail without a listener.
    let reading = reader?.read()
    reading?.catch(() => {})
    const head = (this.#head = headOf(response))
    if (reader === undefined || reading === undefined || isHead || this.#isCancelled) {
      if (!isHead && head.length && head.status !== 204 && head.status !== 304)
        throw new TypeError(`the Response has no body, and a Content-Length of ${head.length}`)
      this.#begin(false)
      this.#isAnswered = true
      if (reading !== undefined) await this.#stopReading(reading)
      return
    }
    const encoding = response.headers.get('content-encoding')
    if (encoding !== null) {
      const { done, value } = await reading
      // `fetch` decodes the body of a response, and keeps its headers.
      if (!done && !isEncoded(bytesOf(value), encoding))
        Object.assign(head, headOf(response, ['content-encoding', 'content-length']))
    }
    this.#link.beforeWrite(() => this.#begin(true))
    let sent = 0
    for (let read = await reading; !read.done && !this.#isCancelled; read = await (reading = reader.read())) {
      const part = bytesOf(read.value)
      sent += part.length
      if (head.length !== undefined && sent > head.length)
        throw new RangeError(`the body has more than the ${head.length} bytes of its Content-Length`)
      if (this.#head !== undefined && this.#first === undefined && part.length <= WINDOW_BYTES)
        this.#first = Buffer.from(part)
      else await this.#send(part)
      if (sent !== head.length) continue
      // The client may now leave, although the stream has not ended yet.
      this.#isAnswered = this.#hasBegun
      this.#lateEnd ??= setTimeout(() => this.#cancelDownload(), END_MS_MAX)
    }
    if (this.#isCancelled) return
    if (head.length !== undefined && sent < head.length)
      throw new RangeError(`the body has ${sent} bytes, and a Content-Length of ${head.length}`)
    this.#download = undefined
    this.#end()
  }

  /** Sends the head and the part that waits with it, unless that has happened. @param {boolean} hasBody */
  #begin(hasBody) {
    const head = this.#head
    const first = this.#first
    if (head === undefined) return
    this.#head = this.#first = undefined
    this.#hasBegun = true
    this.#link.send(
      FRAME.head,
      this.#id,
      JSON.stringify({ status: head.status, headers: head.headers, hasBody }),
    )
    if (first === undefined) return
    this.#credit -= first.length
    this.#link.send(FRAME.data, this.#id, first)
  }

  /** @param {Uint8Array} part */
  async #send(part) {
    this.#begin(true)
    for (let at = 0; at < part.length && !this.#isCancelled; at += PART_BYTES) {
      if (this.#credit <= 0)
        await new Promise((resolve) => {
          this.#onCredit = resolve
        })
      const piece = part.subarray(at, at + PART_BYTES)
      this.#credit -= piece.length
      this.#link.send(FRAME.data, this.#id, piece)
    }
  }

  #end() {
    const head = this.#head
    if (head !== undefined && head.length === undefined)
      head.headers = [...head.headers, ['content-length', String(this.#first?.length ?? 0)]]
    this.#begin(true)
    this.#link.send(FRAME.end, this.#id)
    this.#isAnswered = true
  }

  /** Cancels the body of the response, unless that was read to its end. */
  async #cancelDownload() {
    const reader = this.#download
    this.#download = undefined
    try {
      await reader?.cancel()
    } catch {
      // The response has ended, so the body's error has no receiver.
    }
  }

  /** @param {Promise<unknown>} reading */
  #stopReading(reading) {
    return new Promise((resolve) => {
      reading.then(resolve, resolve)
      setTimeout(resolve, READ_MS_MAX)
    })
  }

  /** Handles a later frame of the request. @param {number} kind @param {Buffer} payload */
  receive(kind, payload) {
    if (kind !== FRAME.credit)
      return void this.#context.runInAsyncScope(() =>
        kind === FRAME.data ? this.#upload?.add(payload) : this.#upload?.close(),
      )
    this.#credit += payload.readUInt32LE(0)
    this.#onCredit?.()
  }

  /** Ends the exchange, because the client has left or has broken a limit, or the response has failed. */
  cancel() {
    // A body that is cut off must not look complete.
    if (!this.#isCancelled && !this.#isAnswered) this.#link.send(FRAME.cancel, this.#id)
    this.#isCancelled = true
    this.#head = undefined
    this.#context.runInAsyncScope(() => {
      this.#upload?.fail(
        new DOMException('the request was aborted, or its body exceeds the limit', 'AbortError'),
      )
      this.#controller?.abort()
      this.#onCredit?.()
      // This ends a read that waits for an idle stream.
      setTimeout(() => this.#cancelDownload(), READ_MS_MAX)
    })
  }
}

module.exports = { Exchange }
