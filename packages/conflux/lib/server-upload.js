'use strict'
// The body of a request to `fetch`. The function may continue to read it after its response.

const { clearInterval, setInterval } = require('node:timers')
const { FRAME, WINDOW_BYTES } = require('./server-link')

/** After the response, the rest of a body is dropped if it has waited this long for the function. */
const STALL_MS = 250

class Upload {
  /** @type {ReadableStream<Uint8Array>} */
  stream
  #link
  #id
  /** `undefined` once the body has ended. @type {ReadableStreamDefaultController<Uint8Array> | undefined} */
  #controller
  /** The bytes that were received, and those for which the node has been granted new ones. */
  #received = 0
  #granted = 0
  /** @type {(() => void) | undefined} */
  #onEnd

  /** @param {InstanceType<typeof import('./server-link').Link>} link @param {number} id */
  constructor(link, id) {
    this.#link = link
    this.#id = id
    const pull = (/** @type {ReadableStreamDefaultController} */ { desiredSize }) => {
      const taken = this.#received - (WINDOW_BYTES - (desiredSize ?? 0)) - this.#granted
      if (taken >= WINDOW_BYTES / 2) this.#grant(taken)
    }
    const cancel = () => {
      this.#grant(0)
      this.#end()
    }
    const source = {
      start: (/** @type {any} */ controller) => void (this.#controller = controller),
      pull,
      cancel,
    }
    this.stream = new ReadableStream(source, { highWaterMark: WINDOW_BYTES, size: (part) => part.length })
  }

  /** 0 declines the rest of the body. @param {number} bytes */
  #grant(bytes) {
    this.#granted += bytes
    this.#link.send(FRAME.credit, this.#id, new Uint8Array(Uint32Array.of(bytes).buffer))
  }

  #end() {
    this.#controller = undefined
    this.#onEnd?.()
  }

  /** @param {Buffer} part */
  add(part) {
    this.#received += part.length
    // A copy, so that the function cannot reach other requests' bytes through the buffer.
    this.#controller?.enqueue(new Uint8Array(part))
  }

  close() {
    this.#controller?.close()
    this.#end()
  }

  /** @param {Error} reason */
  fail(reason) {
    this.#controller?.error(reason)
    this.#end()
  }

  /** Is called after the response. @param {() => void} onEnd is called once the body has ended, or was dropped */
  finish(onEnd) {
    if (this.#controller === undefined) return onEnd()
    let granted = this.#granted
    const timer = setInterval(() => {
      const isFull = (this.#controller?.desiredSize ?? 0) <= (WINDOW_BYTES * 3) / 4
      if (isFull && granted === this.#granted && this.#received - granted > (WINDOW_BYTES * 3) / 4) {
        this.#grant(0)
        this.fail(new Error('the rest of the body was dropped, because it was not read after the response'))
      }
      granted = this.#granted
    }, STALL_MS)
    this.#onEnd = () => {
      clearInterval(timer)
      onEnd()
    }
  }
}

module.exports = { Upload }
