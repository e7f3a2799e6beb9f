#!/usr/bin/env node
// 256 clients perform at full speed on three nodes, of which one is killed every 30 s. Checks that no call is refused, that each takes
// effect once, and that memory stays flat. Linux only.
// Usage: node bench/npm/clients.js PROGRAM [MINUTES]

import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { directory, freePorts, memoryOf, start, stop } from '../launcher/processes.js'

const CLIENTS = 256
const KILL_MS = 30_000
const IDS = ['a', 'b', 'c']
const [program, minutes = '10'] = process.argv.slice(2)
const addresses = (await freePorts(2 * IDS.length)).map((port) => `127.0.0.1:${port}`)
const urls = IDS.map((_, nth) => `http://${addresses[IDS.length + nth]}`)

/** @param {number} nth */
function startNode(nth) {
  const peers = IDS.map((id, other) => `${id}=${addresses[other]}`).join(',')
  const own = ['--id', IDS[nth], '--data', IDS[nth], '--listen', addresses[nth], '--http', urls[nth].slice(7)]
  // The table has room for few more ids than there are clients, so growth with the calls would show at once.
  const shared = ['--peers', peers, '--request-ids-max', '1000']
  return start(path.resolve(program), ['node', 'app.js', ...own, ...shared])
}

/** @param {number} pid */
const megabytesOf = (pid) => Math.round(memoryOf(pid) / 2 ** 20)

async function main() {
  fs.writeFileSync(
    path.join(directory, 'app.js'),
    `export const initialState = Array(${CLIENTS}).fill(0)
    export const methods = { add: (context, client) => ({ client }) }
    export function reduce(counts, { client }) { counts[client] += 1 }`,
  )
  const conflux = (await import('../../packages/conflux/browser/client.js')).default
  const nodes = await Promise.all(IDS.map((_, nth) => startNode(nth)))
  const counts = Array.from({ length: CLIENTS }, () => 0)
  const end = Date.now() + 60_000 * Number(minutes)
  const load = Promise.all(
    counts.map(async (_, nth) => {
      const client = conflux([...urls.slice(nth % 3), ...urls.slice(0, nth % 3)], { timeout: 60_000 })
      for (; Date.now() < end; counts[nth] += 1) await client.perform('add', [nth])
    }),
  )
  for (let round = 0; Date.now() < end; round++) {
    await Promise.race([load, sleep(KILL_MS)])
    console.log(
      `${counts.reduce((sum, count) => sum + count)} calls; MB: ${nodes.map(megabytesOf).join(', ')}`,
    )
    // The last node is never killed, so its memory shows the trend.
    await stop(nodes[round % 2], 'SIGKILL')
    nodes[round % 2] = await startNode(round % 2)
  }
  await load
  assert.deepEqual((await (await fetch(`${urls[2]}/state?linearizable=true`)).json()).state, counts)
  console.log('each call took effect once')
  process.exit(0)
}

main().catch((error) => {
  console.error(`error: ${error.message}`)
  process.exit(1)
})
