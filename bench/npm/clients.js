#!/usr/bin/env node
'use strict'
// 256 clients perform at full speed on three nodes, of which one is killed every 30 s. Checks that no call is refused, that each takes
// effect once, and that memory stays flat. Linux only.
// Usage: node bench/npm/clients.js PROGRAM [MINUTES]

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')

const [CLIENTS, KILL_MS, IDS] = [256, 30_000, ['a', 'b', 'c']]
const [program, minutes = '10'] = process.argv.slice(2)
const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-clients-'))
const urls = IDS.map((_, nth) => `http://127.0.0.1:${21_720 + nth}`)

/** @param {number} nth */
function start(nth) {
  const peers = IDS.map((id, other) => `${id}=127.0.0.1:${21_710 + other}`).join(',')
  // The table has room for few more ids than there are clients, so growth with the calls would show at once.
  const flags = [
    '--id',
    IDS[nth],
    '--data',
    IDS[nth],
    '--listen',
    `127.0.0.1:${21_710 + nth}`,
    '--peers',
    peers,
    '--request-ids-max',
    '1000',
  ]
  return spawn(path.resolve(program), ['node', 'app.js', ...flags, '--http', urls[nth].slice(7)], {
    cwd: directory,
    stdio: 'ignore',
  })
}

/** @param {{ pid?: number }} node */
const megabytesOf = ({ pid }) =>
  Math.round(Number(/VmRSS:\s+(\d+)/.exec(fs.readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]) / 1024)

async function main() {
  fs.writeFileSync(
    path.join(directory, 'app.js'),
    `export const initialState = Array(${CLIENTS}).fill(0)
    export const methods = { add: (context, client) => ({ client }) }
    export function reduce(counts, { client }) { counts[client] += 1 }`,
  )
  const conflux = (await import('../../packages/conflux/browser/client.js')).default
  const nodes = IDS.map((_, nth) => start(nth))
  process.on('exit', () => {
    for (const node of nodes) node.kill('SIGKILL')
    fs.rmSync(directory, { recursive: true, maxRetries: 5 })
  })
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
    nodes[round % 2].kill('SIGKILL')
    await once(nodes[round % 2], 'exit')
    nodes[round % 2] = start(round % 2)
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
