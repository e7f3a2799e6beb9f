// Stands in for another service, such as a leaderboard: verifies each result, and prints it once.

import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { Webhook } from 'standardwebhooks'

if (!process.env.CONFLUX_EFFECT_SECRET)
  throw new Error('set CONFLUX_EFFECT_SECRET to the secret that `conflux dev` printed')
const webhook = new Webhook(process.env.CONFLUX_EFFECT_SECRET)
// A real receiver stores the id in the same transaction as the result.
const seen = new Set()

createServer(async (request, response) => {
  try {
    const { room, data } = webhook.verify(await text(request), request.headers)
    if (!seen.has(request.headers['webhook-id'])) console.log(room, data.scores)
    seen.add(request.headers['webhook-id'])
    response.writeHead(204).end()
  } catch (error) {
    response.writeHead(401).end(error.message)
  }
}).listen(9000, '127.0.0.1')
