// Turns the frames of one socket into messages. A large update arrives in parts, which may be compressed.

/** A page is behind once an update has been arriving for this long. */
const BEHIND_MS = 5000

/** An update that begins this soon after a slow one was waiting for it. */
const WAITING_MS = 2000

/**
 * Returns the `features` for `hello`. After an unreadable message they omit compression: an application's class of sockets may turn
 * binary frames into text, and test environments replace the classes of streams.
 *
 * @param {boolean} hasReadFailed
 */
export function features(hasReadFailed) {
  const canInflate =
    !hasReadFailed &&
    [globalThis.DecompressionStream, globalThis.Response, globalThis.Blob?.prototype.stream].every(Boolean)
  return canInflate ? ['flow', 'deflate'] : ['flow']
}

export class Inbox {
  #onMessage
  #onBehind
  #onError
  /** The texts or bytes of the update that is arriving. @type {any[]} */
  #parts = []
  #begunAt = 0
  /** When the previous such update ended, if it was slow. */
  #slowUntil = -Infinity
  /** The frames that wait for an update to be decompressed. @type {unknown[] | null} */
  #waiting = null

  /** @param {(message: any) => void} onMessage @param {() => void} onBehind @param {(error: unknown) => void} onError */
  constructor(onMessage, onBehind, onError) {
    this.#onMessage = onMessage
    this.#onBehind = onBehind
    this.#onError = onError
  }

  /** @param {unknown} frame */
  add(frame) {
    if (this.#waiting !== null) return void this.#waiting.push(frame)
    try {
      if (typeof frame !== 'string') return this.#addPart(frame)
      const message = JSON.parse(frame)
      if (message.type === 'part') this.#addPart(message.text)
      else if (message.type === 'end') this.#end()
      else this.#onMessage(message)
    } catch (error) {
      this.#onError(error)
    }
  }

  /** @param {unknown} part */
  #addPart(part) {
    const now = Date.now()
    if (this.#parts.push(part) === 1) this.#begunAt = now
    if (now - this.#begunAt >= BEHIND_MS || this.#begunAt - this.#slowUntil < WAITING_MS) this.#onBehind()
  }

  #end() {
    const parts = this.#parts.splice(0)
    this.#slowUntil = Date.now() - this.#begunAt >= BEHIND_MS ? Date.now() : -Infinity
    if (typeof parts[0] === 'string') return this.add(parts.join(''))
    /** @type {unknown[]} */
    const waiting = (this.#waiting = [])
    inflated(parts).then((text) => {
      this.#waiting = null
      for (const frame of [text, ...waiting]) this.add(frame)
    }, this.#onError)
  }
}

/** @param {ArrayBuffer[]} parts */
async function inflated(parts) {
  return new Response(new Blob(parts).stream().pipeThrough(new DecompressionStream('deflate'))).text()
}
