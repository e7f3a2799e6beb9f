// Starts three workers, and writes the report for them. The first worker that gets the lock is killed before its write arrives.

import { fork } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { freePort } from 'conflux/testing'
import { save } from './report.js'

const ids = ['worker-1', 'worker-2', 'worker-3']
const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'locks-'))
const file = path.join(directory, 'report.json')
/** The write of the killed worker. @type {any} */
let late

const channelOf = process.env.REDIS_URL ? redis(process.env.REDIS_URL) : await tcp()
const workers = ids.map((id) =>
  fork(new URL('worker.js', import.meta.url), [JSON.stringify({ id, channel: channelOf(id) })]),
)
await Promise.all(workers.map(serve))
console.log(`the write of the killed worker arrives: ${save(file, late)}`)
console.log(`the report: ${fs.readFileSync(file, 'utf8')}`)
for (const worker of workers) if (worker.connected) worker.disconnect()
fs.rmSync(directory, { recursive: true })

/**
 * Receives the write of one worker, and waits until the worker has given the lock back.
 *
 * @param {import('node:child_process').ChildProcess} worker
 * @param {number} i
 */
async function serve(worker, i) {
  worker.once('exit', (code) => {
    if (code) process.exit(code)
  })
  const [write] = await once(worker, 'message')
  if (late === undefined) {
    late = write
    worker.kill('SIGKILL')
    const [, signal] = await once(worker, 'exit')
    console.log(`${ids[i]} is killed (${signal}) while it holds the lock; its write is still on its way`)
    return
  }
  worker.send(save(file, write))
  await once(worker, 'message')
}

/** @param {string} connectionString */
function redis(connectionString) {
  const channelName = randomUUID()
  return () => ({ name: 'redis', connectionString, channelName })
}

async function tcp() {
  const peers = Object.fromEntries(
    await Promise.all(ids.map(async (id) => [id, `127.0.0.1:${await freePort()}`])),
  )
  return (/** @type {string} */ id) => ({ name: 'tcp', listen: peers[id], peers })
}
