#!/usr/bin/env node
// Measures what one changed field among 100,000 entries costs a node, and when a store sees it. Linux only.
// Usage: node bench/npm/follow.js PACKAGE_DIRECTORY...   The packages take turns, for three rounds.

import fs from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import {
  cpuOf,
  directory as workingDirectory,
  freePorts,
  start,
  stop,
  succeeds,
  until,
} from '../launcher/processes.js'

const ENTRIES = 100_000
const ROUNDS = 3
const PHASE_MS = 1500
const [PORT] = await freePorts(1)
const ADDRESS = `127.0.0.1:${PORT}`
const require = createRequire(import.meta.url)

/** @param {string} items the JSON of an empty object or list */
const container = (items) => `'use strict'
const key = (n) => ${items === '{}' ? "'k' + n" : 'n'}
module.exports = {
  initialState: { items: ${items}, touched: 0 },
  methods: { fill: (context, from, to) => ({ from, to }), touch: (context, value) => ({ value }) },
  reduce(state, { from, to, value }) {
    for (let n = from; n < to; n++) state.items[key(n)] = { title: 'entry number ' + n, tags: ['a', 'b'], value: 0 }
    if (value) state.touched = state.items[key(value * 7919 % ${ENTRIES})].value = value
  },
}`

/** @param {string} host @param {string} directory @param {string} file */
function startNode(host, directory, file) {
  const flags = [
    '--id',
    'a',
    '--cluster-size',
    '1',
    '--listen',
    '127.0.0.1:0',
    '--http',
    ADDRESS,
    '--data',
    `${file}.data`,
  ]
  if (host === 'script')
    return start(require(`${directory}/lib/native`).built('conflux'), ['node', file, ...flags])
  const program = `const [, directory, file, port] = process.argv
    require(directory)({ ...require(file), id: 'a', clusterSize: 1, channel: { name: 'memory' }, disk: file + '.data', check: false }).listen({ port: +port })`
  // The launcher's default is `production`. This node runs in the mode of the shell.
  const variables = { NODE_ENV: process.env.NODE_ENV }
  return start(process.execPath, ['-e', program, directory, file, String(PORT)], variables)
}

/** @param {string} method @param {number[]} args */
async function perform(method, ...args) {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ method, args }),
  }
  const answer = await fetch(`http://${ADDRESS}/perform`, request)
  const text = await answer.text()
  if (!answer.ok) throw new Error(text)
}

/** Repeats a step for a while. Returns the mean processor time of the node and the mean duration, in milliseconds. @param {number} pid @param {() => any} step */
async function repeated(pid, step) {
  for (let i = 0; i < 3; i++) await step()
  const cpu = cpuOf(pid)
  const begun = performance.now()
  let count = 0
  for (; performance.now() - begun < PHASE_MS; count++) await step()
  return [(cpuOf(pid) - cpu) / 1000 / count, (performance.now() - begun) / count]
}

/** @param {string} host @param {string} items @param {string} directory @returns {Promise<number[]>} */
async function measured(host, items, directory) {
  const temporary = fs.mkdtempSync(path.join(workingDirectory, 'follow-'))
  const file = path.join(temporary, 'app.cjs')
  fs.writeFileSync(file, container(items))
  const pid = await startNode(host, directory, file)
  try {
    await until('the node', () => succeeds(`http://${ADDRESS}/readyz`))
    for (let from = 0; from < ENTRIES; from += 5000) await perform('fill', from, from + 5000)
    let value = 0
    const [alone] = await repeated(pid, () => perform('touch', (value += 1)))
    // A store in this process would compete with the node for the processor.
    const stream = /** @type {ReadableStream<Uint8Array>} */ (
      (await fetch(`http://${ADDRESS}/follow`)).body
    ).getReader()
    const [followed] = await repeated(pid, async () => {
      await perform('touch', (value += 1))
      for (
        let text = '';
        !text.includes(`"/touched","value":${value}}`) && !text.includes(`"touched":${value}}`);
      ) {
        text = text.slice(-100) + Buffer.from((await stream.read()).value ?? []).toString('latin1')
      }
    })
    await stream.cancel()
    const store = (await import(`${directory}/browser/store.js`)).connect(`http://${ADDRESS}`, {
      timeout: 60_000,
    })
    await store.ready()
    const [, seen] = await repeated(pid, () =>
      Promise.all([
        perform('touch', (value += 1)),
        new Promise((resolve) => {
          const unsubscribe = store.subscribe(
            () => store.getState().touched === value && resolve(unsubscribe()),
          )
        }),
      ]),
    )
    const all = store.getState().items
    const [, copy] = await repeated(pid, () => (Array.isArray(all) ? [...all] : { ...all }))
    await store.close()
    return [alone, followed, seen, copy]
  } finally {
    await stop(pid, 'SIGKILL')
    fs.rmSync(temporary, { recursive: true })
  }
}

/** @param {number[]} figures */
function summary(figures) {
  const sorted = figures.toSorted((a, b) => a - b).map((figure) => figure.toFixed(figure < 10 ? 1 : 0))
  return `${sorted[sorted.length >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

async function main() {
  const directories = process.argv.slice(2).map((directory) => path.resolve(directory))
  if (directories.length === 0)
    throw new Error('name the directory of a built package, such as packages/conflux after `cargo xtask npm`')
  console.log(
    '| milliseconds | CPU, no follower | CPU, one follower | until the store has it | one shallow copy |\n|-|-|-|-|-|',
  )
  for (const host of ['script', 'Node']) {
    for (const [shape, items] of [
      ['object', '{}'],
      ['list', '[]'],
    ]) {
      /** @type {number[][][]} */
      const results = directories.map(() => [])
      for (let round = 0; round < ROUNDS; round++) {
        for (const [nth, directory] of directories.entries())
          results[nth].push(await measured(host, items, directory))
      }
      for (const [nth, rounds] of results.entries()) {
        const columns = rounds[0].map((_, column) => summary(rounds.map((figures) => figures[column])))
        console.log(
          `| ${host}, ${shape}${directories.length > 1 ? `, package ${nth + 1}` : ''} | ${columns.join(' | ')} |`,
        )
      }
    }
  }
}

main().catch((error) => {
  console.error(`error: ${error.message}`)
  process.exit(1)
})
