// Runs the queue inside Node and as a script, each against an SMTP server on loopback.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { SMTPServer } from 'smtp-server'

const CONFLUX = path.join(createRequire(import.meta.url).resolve('conflux/package.json'), '../bin/conflux.js')

/** @param {string} what @param {() => Promise<any>} condition */
async function until(what, condition) {
  for (const deadline = Date.now() + 45_000; Date.now() < deadline; await setTimeout(25)) {
    const value = await condition()
    if (value) return value
  }
  throw new Error(`timed out waiting for ${what}`)
}

/** The system may give a port from 32768 on to another program before a node listens, or while it is down. */
let lastPort = 20_000 + (process.pid % 100) * 100

/** @returns {Promise<number>} */
async function freePort() {
  const port = ++lastPort
  const server = createServer().listen(port, '127.0.0.1')
  const error = await once(server, 'listening').then(
    () => null,
    (failure) => failure,
  )
  if (error?.code === 'EADDRINUSE') return freePort()
  if (error) throw error
  await once(server.close(), 'close')
  return port
}

/** Each function starts the queue with `run(args, env)`, and returns the port of its HTTP. */
const VARIANTS = {
  async 'inside Node'(run, data) {
    const port = await freePort()
    run(['main.js'], { PORT: port, DATA: data })
    return port
  },
  async 'as a script'(run, data) {
    const env = { CONFLUX_EFFECT_SECRET: `whsec_${randomBytes(32).toString('base64')}` }
    const gateway = String(await once(run(['gateway.js'], { ...env, PORT: 0 }).stdout, 'data')).trim()
    const [port, peerPort] = await Promise.all([freePort(), freePort()])
    run(
      [
        CONFLUX,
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
        `mail=${gateway}`,
      ],
      env,
    )
    return port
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
      const stops = []
      t.after(async () => {
        await Promise.all(stops.map((stop) => stop()))
        smtp.close()
        rmSync(directory, { recursive: true })
      })
      const port = await start(
        (args, env) => {
          const SMTP_URL = `smtp://127.0.0.1:${smtp.server.address().port}`
          const child = spawn(process.execPath, args, {
            cwd: import.meta.dirname,
            env: { ...process.env, ...env, SMTP_URL },
            stdio: ['ignore', 'pipe', 'inherit'],
          })
          const exit = once(child, 'exit')
          stops.push(() => (child.kill(), exit))
          return child
        },
        path.join(directory, 'a'),
      )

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
        until('an empty queue', async () => {
          const { state } = await ask('state')
          return Object.keys(state.pending).length === 0 && state
        })
      await until('a leader', async () => (await ask('status').catch(() => null))?.leader)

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
