// Answers effects in the same way as a webhook and as a function inside Node, and records the attempts.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'

export const SECRET = `whsec_${Buffer.alloc(32, 'conformance').toString('base64')}`

/**
 * An effect's arguments select the answer: `result`, after one failure with each of `statuses`. An attempt first opens the gate `opens`, and
 * then waits for the gate `awaits`.
 */
export class Receiver {
  #attempts = []
  #gates = new Map()
  #server

  #gate(name) {
    if (!this.#gates.has(name)) {
      const gate = {}
      gate.opened = new Promise((resolve) => {
        gate.open = resolve
      })
      this.#gates.set(name, gate)
    }
    return this.#gates.get(name)
  }

  async #answer(attempt) {
    const { result, statuses = [], opens, awaits } = attempt.args ?? {}
    const status = statuses[this.#attempts.filter(({ key }) => key === attempt.key).length] ?? 200
    this.#attempts.push(attempt)
    if (opens !== undefined) this.#gate(opens).open()
    if (awaits !== undefined) await this.#gate(awaits).opened
    return { status, result }
  }

  /** Returns the URL of the webhook. */
  async listen() {
    this.#server = createServer(async (request, response) => {
      const { type, id, room, data } = await json(request)
      const { status, result } = await this.#answer({
        kind: type,
        id,
        room,
        args: data,
        key: request.headers['webhook-id'],
      })
      response.writeHead(status).end(JSON.stringify(result))
    })
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${this.#server.address().port}/hook`
  }

  /** Returns the option `runEffects`. Its errors have the same messages as those of a webhook. */
  functions(kinds) {
    return Object.fromEntries(
      kinds.map((kind) => [
        kind,
        async (args, { id, room, key }) => {
          const { status, result } = await this.#answer({ kind, id, room, args, key })
          if (status === 200) return result
          throw Object.assign(new Error(`the receiver answered ${status}`), {
            permanent: status === 410 || status === 422,
          })
        },
      ]),
    )
  }

  /** Returns `[kind, room, args]` of each attempt, sorted because effects run in no order. */
  attempts() {
    for (const { id, room, key } of this.#attempts)
      assert.equal(
        key,
        createHash('sha256')
          .update(`${room ?? ''}\n${id}`)
          .digest('hex'),
      )
    return this.#attempts
      .map(({ kind, room, args }) => JSON.stringify([kind, room, args]))
      .toSorted()
      .map((text) => JSON.parse(text))
  }

  close() {
    this.#server?.close().closeAllConnections()
  }
}
