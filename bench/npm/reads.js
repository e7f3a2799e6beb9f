#!/usr/bin/env node
// Measures what reading a whole state costs a node, beside a backup of it. Each read gets a newly started node. Linux only.
// Usage: node bench/npm/reads.js PROGRAM

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { directory, freePorts, memoryOf, start, stop, succeeds, until } from '../launcher/processes.js'

const ENTRIES = 100_000
const STEP = 2500
const ROUNDS = 5
const [HTTP_PORT, PEER_PORT] = await freePorts(2)
const AT = `http://127.0.0.1:${HTTP_PORT}`
const program = path.resolve(process.argv[2])
const APP = `export const initialState = { items: {} }
export const methods = { fill: (context, from) => ({ from }) }
export function reduce({ items }, { from }) {
  for (let id = from; id < from + ${STEP}; id++) items['k' + id] = { id, title: 'an item with a title number ' + id, done: false, tags: ['a', 'b'] }
}
`

/** @param {string[]} words */
const command = (...words) =>
  execFileSync(program, [...words, '--at', AT], { cwd: directory, stdio: 'ignore' })

/** @param {string} route @param {(chunk: Buffer) => boolean} [isEnd] */
async function download(route, isEnd = () => false) {
  const response = await fetch(AT + route)
  assert.equal(response.status, 200)
  let bytes = 0
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length
    if (bytes > ENTRIES && isEnd(Buffer.from(chunk))) break
  }
}

const READS = {
  backup: () => download('/backup'),
  'GET /state': () => download('/state'),
  'first event of /follow': () => download('/follow', (chunk) => chunk.includes('\n')),
  'upgrade --dry-run': async () => command('upgrade', 'new.js', '--dry-run'),
}

/** @template T @param {(pid: number) => Promise<T>} work */
async function withNode(work) {
  const flags = [
    '--id',
    'a',
    '--data',
    'a',
    '--cluster-size',
    '1',
    '--listen',
    `127.0.0.1:${PEER_PORT}`,
    '--http',
    AT.slice(7),
  ]
  const pid = await start(program, ['node', 'app.js', ...flags])
  try {
    await until('the node', () => succeeds(`${AT}/readyz`))
    await sleep(1000)
    return await work(pid)
  } finally {
    await stop(pid, 'SIGTERM')
  }
}

/** Returns the time of a read in milliseconds, and the growth of the node's peak memory in MB. @param {() => Promise<unknown>} read */
const measure = (read) =>
  withNode(async (pid) => {
    const peak = () => memoryOf(pid, 'VmHWM') / 2 ** 20
    // This resets the peak to the present size.
    fs.writeFileSync(`/proc/${pid}/clear_refs`, '5')
    const before = peak()
    const begun = performance.now()
    await read()
    return [performance.now() - begun, peak() - before]
  })

/** @param {number[]} values */
function spread(values) {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(1))
  return `${sorted[ROUNDS >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

async function main() {
  fs.writeFileSync(path.join(directory, 'app.js'), APP)
  fs.writeFileSync(path.join(directory, 'new.js'), `${APP}// edited\n`)
  await withNode(async () => {
    for (let from = 0; from < ENTRIES; from += STEP) command('perform', 'fill', String(from))
    command('snapshot')
  })
  /** @type {number[][][]} */
  const rounds = []
  for (let round = 0; round < ROUNDS; round++) {
    rounds.push([])
    for (const read of Object.values(READS)) rounds[round].push(await measure(read))
  }
  console.log('| | ms | MB | time relative to a backup | memory relative to a backup |\n|-|-|-|-|-|')
  for (const [nth, name] of Object.keys(READS).entries()) {
    const own = [0, 1].map((part) => spread(rounds.map((round) => round[nth][part])))
    const relative = [0, 1].map((part) => spread(rounds.map((round) => round[nth][part] / round[0][part])))
    console.log(`| ${[name, ...own, ...relative].join(' | ')} |`)
  }
}

await main()
