// The receiver of webhooks. It checks their signatures and keys, and can hold back its answers, so that effects pile up.
import { createHmac } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { settings } from './cluster.mjs'
import { count, expectEqual, fail } from './report.mjs'

/** The first attempt of one in this many effects gets a 500. */
const FAILS_EVERY = 50

/** Starts the receiver. @param {(data: any, id: string) => number} statusOf the final answer to an effect */
export async function receive(statusOf) {
  const secret = Buffer.from(readFileSync('effect.secret', 'utf8').trim().slice('whsec_'.length), 'base64')
  /** The effects by id. `status` is the final answer, once it was given. @type {Map<string, { key: string, data: any, status?: number }>} */
  const effects = new Map()
  const keys = new Set()
  let opened = Promise.resolve()
  /** @type {(() => void) | undefined} */
  let open

  const server = createServer(async (request, response) => {
    // The leader may die while it sends.
    const body = await text(request).catch(() => null)
    if (body === null) return
    if (request.url !== '/hook') fail(`a restored cluster sent an effect before its release: ${body}`)
    const [key, timestamp, signatures] = ['id', 'timestamp', 'signature'].map((name) =>
      String(request.headers[`webhook-${name}`]),
    )
    const signature = createHmac('sha256', secret).update(`${key}.${timestamp}.${body}`).digest('base64')
    if (!signatures.split(' ').includes(`v1,${signature}`)) fail(`an effect has a wrong signature: ${body}`)

    const { id, data } = JSON.parse(body)
    const isFirst = !effects.has(id)
    if (isFirst && keys.has(key)) fail(`two effects have the key ${key}`)
    const effect = effects.get(id) ?? { key, data }
    expectEqual(
      `every attempt of the effect ${id} is the same`,
      { key, data },
      { key: effect.key, data: effect.data },
    )
    effects.set(id, effect)
    keys.add(key)
    count(isFirst ? 'effects' : 'repeated attempts')
    if (isFirst && effects.size % FAILS_EVERY === 0) return void response.writeHead(500).end()
    await opened
    effect.status = statusOf(data, id)
    response.writeHead(effect.status).end('{}')
  })
  await once(server.listen(settings.receiver, '127.0.0.1'), 'listening')

  return {
    effects,
    /** Answers no effect until `release`. */
    hold() {
      opened = new Promise((resolve) => {
        open = resolve
      })
    },
    release: () => open?.(),
  }
}
