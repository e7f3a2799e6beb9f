// Runs the queue as `npm start` does, against an SMTP server on loopback.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { freePort, launch } from 'conflux/testing'
import { SMTPServer } from 'smtp-server'

/** Returns the arguments of `npm start`, with other ports and another directory. */
async function argumentsFor(port, data) {
  const { scripts } = JSON.parse(readFileSync(path.join(import.meta.dirname, 'package.json'), 'utf8'))
  const replacements = {
    '127.0.0.1:7001': `127.0.0.1:${await freePort()}`,
    '127.0.0.1:8001': `127.0.0.1:${port}`,
    data,
  }
  const [, ...words] = scripts.start.split(' ')
  return words.map((word) => replacements[word] ?? word)
}

test('the queue retries mails and keeps dead letters', async (t) => {
  const refusals = { 'unknown@example.com': 550, 'full@example.com': 452 }
  /** The Message-IDs of all mails to each address. The first mail to Ben is deferred. */
  const received = { 'anna@example.com': [], 'ben@example.com': [], 'unknown@example.com': [] }
  const refusal = (responseCode) =>
    responseCode && Object.assign(new Error('refused by the test'), { responseCode })
  const smtp = new SMTPServer({
    disabledCommands: ['AUTH', 'STARTTLS'],
    disableReverseLookup: true,
    closeTimeout: 1,
    onRcptTo: ({ address }, _, done) => done(refusal(refusals[address])),
    async onData(stream, { envelope }, done) {
      const [{ address }] = envelope.rcptTo
      const count = received[address].push(/^Message-ID:\s+(\S+)/im.exec(await text(stream))[1])
      done(refusal(address === 'ben@example.com' && count === 1 && 451))
    },
  })
  await once(smtp.listen(0, '127.0.0.1'), 'listening')

  const directory = mkdtempSync(path.join(tmpdir(), 'jobs-'))
  const port = await freePort()
  const queue = launch(await argumentsFor(port, path.join(directory, 'a')), {
    cwd: import.meta.dirname,
    env: { SMTP_URL: `smtp://127.0.0.1:${smtp.server.address().port}`, CONFLUX_OPEN_HTTP: '1' },
  })
  t.after(async () => {
    await queue.stop('SIGTERM')
    smtp.close()
    rmSync(directory, { recursive: true })
  })

  const ask = async (route, options) => (await fetch(`http://127.0.0.1:${port}/${route}`, options)).json()
  const perform = (method, ...args) =>
    ask('perform', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ method, args }),
    })
  const enqueue = (to, ...seconds) => perform('enqueue', { to, subject: 'Hello', text: 'Hello' }, ...seconds)
  const drained = () =>
    queue.until('an empty queue', async () => {
      const { state } = await ask('state')
      return Object.keys(state.pending).length === 0 && state
    })
  await queue.until('a leader', async () => (await ask('status').catch(() => null))?.leader)

  assert.match(JSON.stringify(await enqueue('anna@example.com, ben@example.com')), /must be one mail address/)
  const full = (await enqueue('full@example.com', 1)).result
  const unknown = (await enqueue('unknown@example.com')).result
  await enqueue('anna@example.com')
  await enqueue('ben@example.com')
  const { sent, dead } = await drained()
  assert.equal(sent, 2)
  assert.deepEqual(Object.keys(dead).sort(), [full, unknown].sort())
  assert.match(dead[unknown].error, /550/)
  const [first, ...repeats] = received['ben@example.com']
  assert.deepEqual(repeats, [first])
  assert.equal(received['anna@example.com'].length, 1)

  delete refusals['unknown@example.com']
  await perform('retry', unknown)
  await perform('discard', full)
  assert.deepEqual(await drained(), { pending: {}, dead: {}, sent: 3 })
  assert.equal(received['unknown@example.com'].length, 1)
})
