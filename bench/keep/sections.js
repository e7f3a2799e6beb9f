/** The measurements of the continuous backup. Each returns rows of a title and a figure. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { prepare } from '../cards/limits.js'
import { percentiles, shown, spread } from '../launcher/figures.js'
import { directory, fail, kill, killAtExit, memoryOf, until } from '../launcher/processes.js'
import { KEY_FILE, bucket } from './bucket.js'

/** @typedef {import('../launcher/options.js').Run} Run */
/** @typedef {Awaited<ReturnType<typeof startNodes>>} Cluster */

/** The number of rooms that are called, and of those that stay awake in a large cluster. */
const ROOMS = 1000
const AWAKE = 5000

/** Two clusters take this many turns in a round, because the speed of a machine can change by half within seconds. */
const TURNS = 3

/** A turn has several uploads, because the last one falls after its end. */
const TURN_SECONDS = 5

const QUEUE_BYTES = 128 * 2 ** 20

let clusters = 0

/** @param {Run} run @param {number} size @param {boolean} keeps */
async function startNodes({ conflux }, size, keeps, rooms = ROOMS) {
  const name = `c${clusters++}`
  const source = [`s3://bench/${name}`, '--keep-key-file', KEY_FILE]
  const flags = [
    ...(keeps ? ['--keep', ...source] : []),
    ...(rooms > AWAKE ? ['--rooms-awake', `${AWAKE}`] : []),
  ]
  const cluster = await prepare(
    { subject: 'script', conflux, server: '', rooms },
    flags,
    Array.from({ length: size }, (_, nth) => `${name}-${nth}`),
  )
  await cluster.fill(0, rooms)
  const { leader } = await cluster.roles()
  const backup = async () => (await cluster.ask('/status', undefined, leader)).backup
  const uploaded = () => until('the upload', async () => !keeps || (await backup()).lag_ms === 0, 600)
  await uploaded()

  /** Calls for some seconds. @param {number} seconds */
  async function load(seconds) {
    /** @type {number[]} */
    const latencies = []
    const begun = performance.now()
    await cluster.perform(
      () => performance.now() < begun + seconds * 1000,
      (nth) => [(nth * 7) % ROOMS, 'count'],
      latencies,
    )
    return { calls: latencies.length, ms: performance.now() - begun, p99: percentiles(latencies).p99 }
  }

  function end() {
    for (const { pid } of cluster.nodes) kill(pid)
    for (const client of cluster.clients) client.close()
    for (const { id } of cluster.nodes)
      rmSync(join(directory, id), { recursive: true, force: true, maxRetries: 10 })
  }
  return { ...cluster, source, leader, backup, uploaded, load, end }
}

/** Restores a cluster's backup. @param {Run} run @param {Cluster} cluster */
async function restoreOnce({ conflux }, { source }) {
  const data = join(directory, 'restored')
  const begun = performance.now()
  const child = spawn(conflux, ['restore', ...source, '--id', 'a', '--data', data], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  killAtExit(child)
  let bytes = 0
  const watch = setInterval(() => {
    bytes = (child.exitCode === null && memoryOf(Number(child.pid), 'VmHWM')) || bytes
  }, 10)
  const [output] = await Promise.all([
    text(child.stdout),
    once(child, 'exit').finally(() => clearInterval(watch)),
  ])
  const seconds = (performance.now() - begun) / 1000
  rmSync(data, { recursive: true, force: true })
  return {
    seconds,
    bytes,
    index: Number(/at index (\d+)/.exec(output)?.[1] ?? fail(`the restore has failed: ${output}`)),
  }
}

/** Returns the ratios of two clusters that take turns. @param {Cluster[]} pair @param {() => Promise<unknown>} pause */
async function compare(pair, pause) {
  const sides = pair.map((cluster) => ({ cluster, calls: 0, ms: 0, p99: 0, cpu: cluster.cpu() }))
  for (let turn = 0; turn < 2 * TURNS; turn++) {
    const side = sides[turn % 2]
    const { calls: count, ms, p99 } = await side.cluster.load(TURN_SECONDS)
    Object.assign(side, { calls: side.calls + count, ms: side.ms + ms, p99: side.p99 + p99 })
    await pause()
  }
  const [kept, plain] = sides.map(({ cluster, calls: count, ms, p99, cpu }) => ({
    rate: (count / ms) * 1000,
    p99,
    cpu: (cluster.cpu() - cpu) / count,
  }))
  return {
    calls: kept.rate,
    rate: kept.rate / plain.rate,
    p99: kept.p99 / plain.p99,
    cpu: kept.cpu / plain.cpu,
  }
}

/** @param {Run} run */
async function calls(run) {
  const rows = []
  for (const [size, title] of /** @type {const} */ ([
    [1, 'one node'],
    [3, 'three nodes'],
  ])) {
    const pair = [await startNodes(run, size, true), await startNodes(run, size, false)]
    const rounds = []
    for (let round = 0; round < run.rounds; round++) rounds.push(await compare(pair, pair[0].uploaded))
    rows.push(
      [
        `${title}: calls a second, to a cluster without a backup`,
        `${spread(rounds.map(({ rate }) => rate))}, at ${shown(rounds[0].calls)}`,
      ],
      [`${title}: the nodes' CPU for a call, to that cluster`, spread(rounds.map(({ cpu }) => cpu))],
    )
    for (const cluster of pair) cluster.end()
  }
  return rows
}

/** Kills a node under full load, and finds the first answered call that the backup lacks. @param {Run} run */
async function loss(run) {
  const kills = 4 * run.rounds
  const seconds = []
  for (let nth = 0; nth < kills; nth++) {
    const cluster = await startNodes(run, 1, true)
    const before = await cluster.index()
    /** @type {number[]} */
    const answers = []
    const calling = cluster.clients.flatMap((client) =>
      Array.from({ length: 16 }, async (_, room) => {
        for (;;)
          await client
            .perform('count', [], { room: `room-${room}` })
            .then(() => answers.push(performance.now()))
      }),
    )
    // The kills are spread over the interval between uploads.
    await sleep(2000 + (1000 * nth) / kills)
    const killed = performance.now()
    cluster.end()
    await Promise.allSettled(calling)
    seconds.push((killed - (answers[(await restoreOnce(run, cluster)).index - before] ?? killed)) / 1000)
  }
  return [[`answered calls that a killed node loses, in ${kills} kills`, spread(seconds, 's')]]
}

/** Stops the bucket until the queue has been full for a whole comparison. @param {Run} run */
async function outage(run) {
  const pair = [await startNodes(run, 1, true), await startNodes(run, 1, false)]
  const begun = performance.now()
  process.kill(bucket, 'SIGSTOP')
  while ((await pair[0].backup()).queued_bytes < 0.99 * QUEUE_BYTES)
    await Promise.all(pair.map((cluster) => cluster.load(TURN_SECONDS)))
  const rounds = []
  for (let round = 0; round < run.rounds; round++) rounds.push(await compare(pair, async () => {}))
  const [kept, plain] = pair.map(({ leader }) => memoryOf(leader.pid) / 1e6)
  const back = performance.now()
  process.kill(bucket, 'SIGCONT')
  await pair[0].uploaded()
  const seconds = (performance.now() - back) / 1000
  if ((await restoreOnce(run, pair[0])).index !== (await pair[0].index()))
    fail('the backup lacks calls after the outage')
  for (const cluster of pair) cluster.end()
  return [
    [
      `a bucket that hangs for ${shown((back - begun) / 1000)} s: calls a second, to a node without a backup`,
      spread(rounds.map(({ rate }) => rate)),
    ],
    ['their p99, to that node', spread(rounds.map(({ p99 }) => p99))],
    ['resident memory with a full queue, and of that node', `${shown(kept)} and ${shown(plain)} MB`],
    ['the time to catch up afterwards', `${shown(seconds)} s`],
  ]
}

/** @param {Run} run */
async function restore(run) {
  /** @type {string[][]} */
  const rows = []
  for (const rooms of [50_000, 500_000].map((count) => Math.round(count * run.scale))) {
    const cluster = await startNodes(run, 1, true, rooms)
    /** @param {string} source */
    const measure = async (source) => {
      const rounds = []
      for (let round = 0; round < run.rounds; round++) rounds.push(await restoreOnce(run, cluster))
      rows.push([
        `restoring ${shown(rooms)} rooms of 2 KB, ${source}`,
        `${spread(
          rounds.map(({ seconds }) => seconds),
          's',
        )}, ${spread(
          rounds.map(({ bytes }) => bytes / 1e6),
          'MB',
        )}`,
      ])
    }
    await measure('mostly from batches')
    // A purge makes the leader upload a base.
    await cluster.ask('/purge', {})
    await cluster.uploaded()
    await measure('from a base')
    cluster.end()
  }
  return rows
}

export const SECTIONS = { calls, loss, outage, restore }
