// Receives the queue's webhooks when it runs as a script, and sends the mails.

import { createServer } from 'node:http'
import { Webhook } from 'standardwebhooks'
import { sendMail } from './mail.js'

const { PORT = '9000', CONFLUX_EFFECT_SECRET } = process.env
if (!CONFLUX_EFFECT_SECRET) throw new Error('set CONFLUX_EFFECT_SECRET to the secret of the nodes')
const webhook = new Webhook(CONFLUX_EFFECT_SECRET)
const BODY_LENGTH_MAX = 100_000

const server = createServer(async (request, response) => {
  let mail
  try {
    let body = ''
    for await (const chunk of request.setEncoding('utf8')) {
      body += chunk
      if (body.length > BODY_LENGTH_MAX) throw new Error('the body is too long')
    }
    mail = webhook.verify(body, request.headers).data
  } catch (error) {
    return response.writeHead(401).end(error.message)
  }
  try {
    await sendMail(mail, { key: request.headers['webhook-id'] })
    response.writeHead(204).end()
  } catch (error) {
    console.error(`cannot send to ${mail.to}: ${error.message}`)
    // 422 ends the job. The leader retries after 502.
    response.writeHead(error.permanent ? 422 : 502).end()
  }
})
server.listen(Number(PORT), '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`))
