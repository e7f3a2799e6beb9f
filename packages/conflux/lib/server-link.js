'use strict'
// The connection between server functions and their node. `frame.rs` describes its frames.

const net = require('node:net')
const { setImmediate } = require('node:timers')

const FRAME = Object.freeze({
  ready: 0,
  ping: 1,
  head: 2,
  data: 3,
  end: 4,
  cancel: 5,
  credit: 6,
  effect: 7,
  operation: 8,
  clock: 9,
  failure: 10,
})

/** Each side may send this many bytes of a body before the other has granted more. */
const WINDOW_BYTES = 256 << 10

const HEAD_BYTES = 9
const SECRET_LENGTH = 32

class Link {
  #socket
  /** The heads and payloads of the frames that are written together, at the end of this turn of the event loop. @type {Uint8Array[]} */
  #unsent = []
  /** The functions that add frames just before that. @type {(() => void)[]} */
  #last = []
  #willWrite = false

  /**
   * @param {string} invitation as `PrivateSocket` writes it
   * @param {(kind: number, id: number, payload: Buffer) => void} onFrame @param {() => void} onClose
   */
  constructor(invitation, onFrame, onClose) {
    this.#socket = net.connect(invitation.slice(SECRET_LENGTH))
    this.#socket.write(invitation.slice(0, SECRET_LENGTH))
    /** @type {Buffer[]} */
    let parts = []
    let length = 0
    let needed = HEAD_BYTES
    this.#socket.on('data', (/** @type {Buffer} */ part) => {
      parts.push(part)
      length += part.length
      if (length < needed) return
      const bytes = parts.length === 1 ? part : Buffer.concat(parts)
      let at = 0
      for (;;) {
        needed = HEAD_BYTES + (length - at < HEAD_BYTES ? 0 : bytes.readUInt32LE(at))
        if (length - at < needed) break
        onFrame(bytes[at + 4], bytes.readUInt32LE(at + 5), bytes.subarray(at + HEAD_BYTES, at + needed))
        at += needed
      }
      length -= at
      parts = length === 0 ? [] : [bytes.subarray(at)]
    })
    // `close` follows an error.
    this.#socket.on('error', () => {}).on('close', onClose)
  }

  /** @param {number} kind @param {number} id @param {string | Uint8Array} [payload] */
  send(kind, id, payload = '') {
    const length = typeof payload === 'string' ? Buffer.byteLength(payload) : payload.length
    const frame = Buffer.allocUnsafe(HEAD_BYTES + length)
    frame.writeUInt32LE(length, 0)
    frame[4] = kind
    frame.writeUInt32LE(id, 5)
    if (typeof payload === 'string') frame.write(payload, HEAD_BYTES)
    else frame.set(payload, HEAD_BYTES)
    this.#unsent.push(frame)
    this.#writeSoon()
  }

  /** Calls a function at the end of this turn of the event loop. Its frames are written with the others. @param {() => void} send */
  beforeWrite(send) {
    this.#last.push(send)
    this.#writeSoon()
  }

  #writeSoon() {
    if (this.#willWrite) return
    this.#willWrite = true
    setImmediate(() => {
      for (const send of this.#last.splice(0)) send()
      this.#willWrite = false
      this.flush()
    })
  }

  /** Writes the waiting frames now, as a process must do before it exits. */
  flush() {
    this.#socket.write(Buffer.concat(this.#unsent.splice(0)))
  }
}

module.exports = { FRAME, Link, WINDOW_BYTES }
