// Runs the queue inside Node and as a script, each against an SMTP server on loopback.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { freePort, launch } from 'conflux/testing'
import { SMTPServer } from 'smtp-server'

/** Each function starts the queue with `run(args, options)`, and returns its program and the port of its HTTP. */
const VARIANTS = {
  async 'inside Node'(run, data) {
    const port = await freePort()
    const queue = run(['main.js'], { program: process.execPath, env: { PORT: String(port), DATA: data } })
    return { queue, port }
  },
  async 'as a script'(run, data) {
    const env = { CONFLUX_EFFECT_SECRET: `whsec_${randomBytes(32).toString('base64')}` }
    const gateway = run(['gateway.js'], { program: process.execPath, env: { ...env, PORT: '0' } })
    const [, url] = await gateway.prints(/^(http:\S+)\n/m)
    const port = await freePort()
    const peerPort = await freePort()
    const args = [
      'node',
      'queue.js',
      '--id',
      'a',
      '--listen',
      `127.0.0.1:${peerPort}`,
      '--cluster-size',
      '1',
      '--data',
      data,
      '--http',
      `127.0.0.1:${port}`,
      '--effect',
      `mail=${url}`,
    ]
    return { queue: run(args, { env }), port }
  },
}

describe('the queue retries mails and keeps dead letters', { concurrency: true }, () => {
  for (const [name, start] of Object.entries(VARIANTS)) {
    test(name, async (t) => {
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
        async onData(
          stream,
          {
            envelope: {
              rcptTo: [{ address }],
            },
          },
          done,
        ) {
          const count = received[address].push(/^Message-ID:\s+(\S+)/im.exec(await text(stream))[1])
          done(refusal(address === 'ben@example.com' && count === 1 && 451))
        },
      })
      await once(smtp.listen(0, '127.0.0.1'), 'listening')

      const directory = mkdtempSync(path.join(tmpdir(), 'jobs-'))
      const programs = []
      t.after(async () => {
        await Promise.all(programs.map((program) => program.stop('SIGTERM')))
        smtp.close()
        rmSync(directory, { recursive: true })
      })
      const SMTP_URL = `smtp://127.0.0.1:${smtp.server.address().port}`
      function run(args, options) {
        const program = launch(args, {
          ...options,
          cwd: import.meta.dirname,
          env: { ...options.env, SMTP_URL },
        })
        programs.push(program)
        return program
      }
      const { queue, port } = await start(run, path.join(directory, 'a'))

      const ask = async (route, options) => (await fetch(`http://127.0.0.1:${port}/${route}`, options)).json()
      const perform = (method, ...args) =>
        ask('perform', {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ method, args }),
        })
      const enqueue = (to, ...seconds) =>
        perform('enqueue', { to, subject: 'Hello', text: 'Hello' }, ...seconds)
      const drained = () =>
        queue.until('an empty queue', async () => {
          const { state } = await ask('state')
          return Object.keys(state.pending).length === 0 && state
        })
      await queue.until('a leader', async () => (await ask('status').catch(() => null))?.leader)

      assert.match(
        JSON.stringify(await enqueue('anna@example.com, ben@example.com')),
        /must be one mail address/,
      )
      const full = (await enqueue('full@example.com', 1)).action.id
      const unknown = (await enqueue('unknown@example.com')).action.id
      await enqueue('anna@example.com')
      await enqueue('ben@example.com')
      const { sent, dead } = await drained()
      assert.equal(sent, 2)
      assert.deepEqual(Object.keys(dead).sort(), [full, unknown].sort())
      assert.match(dead[unknown].error, name === 'inside Node' ? /550/ : /422/)
      const [first, ...repeats] = received['ben@example.com']
      assert.deepEqual(repeats, [first])
      assert.equal(received['anna@example.com'].length, 1)

      delete refusals['unknown@example.com']
      await perform('retry', unknown)
      await perform('discard', full)
      assert.deepEqual(await drained(), { pending: {}, dead: {}, sent: 3 })
      assert.equal(received['unknown@example.com'].length, 1)
    })
  }
})
