/** The measurements with sleeping rooms. Each returns rows of a title and a figure. */
import { execFile } from 'node:child_process'
import { readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { nameOf, prepare } from '../cards/limits.js'
import { median, percentiles, shown, spread } from '../launcher/figures.js'
import { directory, fail, kill, logOf, memoryOf, until } from '../launcher/processes.js'
import { coolCaches, timeCopy } from './copies.js'

/** @typedef {import('../launcher/options.js').Run} Run */
/** @typedef {Awaited<ReturnType<typeof startRooms>>} Cluster */

const MEMORY_BYTES = 512_000_000
const AWAKE = 5000

/** The number of rooms that warm calls use. */
const WARM = 1000

/** The size that restarts and snapshots are compared with, and the number of calls before each. */
const FEW = 20_000
const CHANGES = 2000

/** Two clusters take this many turns in a round, because the speed of a machine can change by half within seconds. */
const TURNS = 4

/** Calls that all load a room run for several flushes, which limit their rate. */
const COLD_SECONDS = 20

/** The percentage of calls that load a room during a repair. */
const REPAIR_COLD_SHARE = 2

let clusters = 0

/** @param {() => Promise<unknown>} work */
async function timed(work) {
  const begun = performance.now()
  await work()
  return performance.now() - begun
}

/** Starts a cluster, and creates its rooms. @param {Run} run @param {number} rooms @param {string} method */
async function startRooms({ conflux }, rooms, method, sleeps = true) {
  const ids = [0, 1, 2].map((nth) => `c${clusters}-${nth}`)
  clusters += 1
  const cluster = await prepare(
    { subject: 'script', conflux, server: '', rooms },
    sleeps ? ['--rooms-awake', `${AWAKE}`] : [],
    ids,
    MEMORY_BYTES,
  )
  const begun = performance.now()
  await cluster.perform(
    (nth) => nth < rooms,
    (nth) => {
      if (nth % 200_000 === 199_999)
        console.log(`  ${shown(nth + 1)} rooms after ${shown((performance.now() - begun) / 1000)} s`)
      return [nth, method, nth]
    },
  )
  const fillSeconds = (performance.now() - begun) / 1000
  let position = 0

  /** Returns a room that sleeps. The prime stride reaches all others before it repeats one. */
  const cold = () => WARM + (((position += 1) * 104_729) % (rooms - WARM))

  /** Calls for some seconds, with a share of the calls in sleeping rooms. @param {number} share @param {number} seconds */
  async function load(share, seconds) {
    /** @type {number[]} */
    const latencies = []
    const deadline = performance.now() + seconds * 1000
    const ms = await timed(() =>
      cluster.perform(
        () => performance.now() < deadline,
        (nth) => [nth % 100 < share ? cold() : (nth * 7) % WARM, 'count'],
        latencies,
      ),
    )
    return { rate: (latencies.length / ms) * 1000, ...percentiles(latencies) }
  }

  /** Kills a follower, after its users have moved to the leader. */
  async function killFollower() {
    const { leader, follower } = await cluster.roles()
    for (const client of cluster.clients) client.close()
    cluster.clients.splice(
      0,
      Infinity,
      ...(await Promise.all(cluster.clients.map(() => cluster.signIn(leader)))),
    )
    kill(follower.pid)
    await sleep(200)
    return follower
  }

  function end() {
    for (const client of cluster.clients) client.close()
    for (const { id, pid } of cluster.nodes) {
      kill(pid)
      rmSync(join(directory, id), { recursive: true, force: true, maxRetries: 10 })
    }
  }
  return { ...cluster, rooms, method, fillSeconds, cold, load, killFollower, end }
}

/** @param {Run} run @param {number} rooms @param {string} method */
export async function fillCluster(run, rooms, method) {
  if (rooms < FEW) fail(`${rooms} rooms are too few: raise --scale`)
  const full = await startRooms(run, rooms, method)
  const { leader, follower } = await full.roles()
  const { state } = await full.ask(`/state?room=${nameOf(0)}`)
  const rows = [
    ['rooms', `${shown(rooms)} of ${shown(JSON.stringify(state).length)} bytes, ${shown(AWAKE)} awake`],
    ['rooms created a second', shown(rooms / full.fillSeconds)],
    [
      'resident memory, leader and follower',
      `${[leader, follower].map(({ pid }) => shown(memoryOf(pid) / 1e6)).join(' and ')} MB`,
    ],
    ['the file `rooms`', `${shown((statSync(join(directory, leader.id, 'rooms')).blocks * 512) / 1e6)} MB`],
  ]
  for (const row of rows) console.log(`  ${row.join(': ')}`)
  return { full, rows }
}

/** @param {Run} run @param {Cluster} full */
async function calls(run, full) {
  const plain = await startRooms(run, AWAKE, full.method, false)
  const ratios = []
  await full.load(0, 2)
  for (let round = 0; round < run.rounds; round++) {
    const rates = [0, 0]
    for (let turn = 0; turn < 2 * TURNS; turn++)
      rates[turn % 2] += (await [full, plain][turn % 2].load(0, 0.75)).rate
    ratios.push(rates[0] / rates[1])
  }
  plain.end()
  const rows = [
    [`warm calls a second, to a cluster of ${shown(AWAKE)} rooms that never sleep`, spread(ratios)],
  ]
  for (const share of [0, 1, 10, 100]) {
    const results = []
    for (let round = 0; round < run.rounds; round++)
      results.push(await full.load(share, share === 100 ? COLD_SECONDS : 3))
    rows.push([
      `calls a second, ${share} % cold`,
      `${spread(results.map(({ rate }) => rate))}, p99 ${spread(
        results.map(({ p99 }) => p99),
        'ms',
      )}`,
    ])
  }
  const { leader, follower } = await full.roles()
  rows.push([
    'peak resident memory, leader and follower',
    `${[leader, follower].map(({ pid }) => shown(memoryOf(pid, 'VmHWM') / 1e6)).join(' and ')} MB`,
  ])
  // A snapshot ends after the running flush.
  for (const node of full.nodes) await full.ask('/snapshot', {}, node)
  await sleep(3000)
  const firsts = []
  for (let nth = 0; nth < 200; nth++) {
    firsts.push(
      await timed(() =>
        full.clients[nth % full.clients.length].perform('count', [], { room: nameOf(full.cold()) }),
      ),
    )
    await sleep(5)
  }
  return [
    ...rows,
    [
      'the first call in a sleeping room',
      `${shown(median(firsts))} ms, p99 ${shown(percentiles(firsts).p99)} ms`,
    ],
  ]
}

/** Returns the times of a snapshot and of a restart, each after the same number of changes. @param {Cluster} cluster */
async function timeRestart(cluster) {
  const change = () =>
    cluster.perform(
      (nth) => nth < CHANGES,
      () => [cluster.cold(), 'count'],
    )
  for (const node of cluster.nodes) await cluster.ask('/snapshot', {}, node)
  await change()
  const { took_ms: snapshot } = await cluster.ask('/snapshot', {}, (await cluster.roles()).follower)
  await change()
  const follower = await cluster.killFollower()
  return { snapshot, restart: await timed(() => cluster.launch(follower)) }
}

/** @param {Run} run @param {Cluster} full */
async function restart(run, full) {
  const few = await startRooms(run, FEW, full.method)
  const pairs = []
  for (let round = 0; round < run.rounds; round++)
    pairs.push([await timeRestart(few), await timeRestart(full)])
  few.end()
  const rows = []
  for (const [figure, title] of /** @type {const} */ ([
    ['restart', 'a restart after `kill -9`'],
    ['snapshot', `a snapshot after ${shown(CHANGES)} cold calls`],
  ])) {
    const times = pairs.map((pair) => pair.map((side) => side[figure]))
    const [small, large] = [0, 1].map((side) =>
      spread(
        times.map((pair) => pair[side]),
        'ms',
      ),
    )
    rows.push([
      title,
      `${large}; with ${shown(FEW)} rooms ${small}; ratio ${spread(times.map(([one, other]) => other / one))}`,
    ])
  }
  return rows
}

/** @param {Cluster} full */
const logsOf = (full) => full.nodes.map(({ pid }) => logOf(pid))

/** Describes the snapshots that a follower was sent after the logs `before`. @param {Cluster} full @param {{ id: string }} follower @param {string[]} before */
function transfersTo(full, follower, before) {
  const log = logsOf(full)
    .map((text, nth) => text.slice(before[nth].length))
    .join('')
  const sent = [
    ...log.matchAll(new RegExp(`sending (all|the changes).* to ${follower.id}: (\\d+) bytes`, 'g')),
  ]
  return sent.map(([, what, bytes]) => `${what}, ${shown(Number(bytes) / 1e6)} MB`).join('; ')
}

/** @param {Run} run @param {Cluster} full */
async function away(run, full) {
  const follower = await full.killFollower()
  const before = logsOf(full)
  const seconds = Math.max(10, 60 * Math.min(1, run.scale))
  const { rate } = await full.load(10, seconds)
  const catchingUp = timed(async () => {
    await full.launch(follower)
    await full.ask(`/state?linearizable=true&room=${nameOf(0)}`, undefined, follower)
  })
  const [ms] = await Promise.all([catchingUp, full.load(1, 5)])
  return [
    [
      `a follower that missed ${shown(rate * seconds)} calls in ${seconds} s, a tenth of them cold`,
      `caught up in ${shown(ms / 1000)} s by ${transfersTo(full, follower, before) || 'the log'}`,
    ],
  ]
}

/** Loads each sleeping room once, which leaves the file in no order. @param {Run} _run @param {Cluster} full */
async function scatter(_run, full) {
  const ms = await timed(() =>
    full.perform(
      (nth) => nth < full.rooms - WARM,
      (nth) => {
        if (nth % 100_000 === 99_999) console.log(`  ${shown(nth + 1)} rooms are loaded`)
        return [full.cold(), 'count']
      },
    ),
  )
  return [['each room was loaded and put to sleep again', `${shown(ms / 1000)} s`]]
}

/**
 * Times work that copies all rooms, with a cold cache. A plain copy of the leader's file precedes it in each round.
 *
 * @param {Run} run @param {Cluster} full @param {() => Promise<number>} copyRooms returns its milliseconds
 */
async function besideCopy(run, full, copyRooms) {
  const pairs = []
  for (let round = 0; round < run.rounds; round++) {
    // A snapshot ends after the running flush.
    for (const node of full.nodes) await full.ask('/snapshot', {}, node)
    const plain = await timeCopy((await full.roles()).leader)
    await coolCaches(full.nodes)
    pairs.push({ plain: plain / 1000, own: (await copyRooms()) / 1000 })
  }
  const own = pairs.map((pair) => pair.own)
  const plain = pairs.map((pair) => pair.plain)
  const ratios = pairs.map((pair) => pair.own / pair.plain)
  return `${spread(own, 's')}; a synced copy ${spread(plain, 's')}; ratio ${spread(ratios)}`
}

/** Deletes a follower's file, and calls until it has caught up again. @param {Run} run @param {Cluster} full */
async function repair(run, full) {
  /** @type {Awaited<ReturnType<Cluster['load']>>[]} */
  const results = []
  let transfers = ''
  let peaks = ''

  async function repairOne() {
    const follower = await full.killFollower()
    const before = logsOf(full)
    rmSync(join(directory, follower.id, 'rooms'))
    const progress = { isRepaired: false }
    const repairing = timed(async () => {
      await full.launch(follower)
      const query = `/state?linearizable=true&room=${nameOf(full.cold())}`
      await until('the repair', () => full.ask(query, undefined, follower).catch(() => sleep(100)), 3600)
      progress.isRepaired = true
    })
    while (!progress.isRepaired) results.push(await full.load(REPAIR_COLD_SHARE, 5))
    const { leader } = await full.roles()
    transfers = transfersTo(full, follower, before)
    peaks = [leader, follower].map(({ pid }) => shown(memoryOf(pid, 'VmHWM') / 1e6)).join(' and ')
    return repairing
  }

  const times = await besideCopy(run, full, repairOne)
  const rates = results.map(({ rate }) => rate)
  const p99s = results.map(({ p99 }) => p99)
  return [
    ['a follower that lost its file has caught up', times],
    ['it has received, in the last round', transfers],
    [`calls a second meanwhile, ${REPAIR_COLD_SHARE} % cold`, `${spread(rates)}, p99 ${spread(p99s, 'ms')}`],
    ['peak resident memory, leader and that follower', `${peaks} MB`],
  ]
}

/** Times a command of the program against the leader. @param {Run} run @param {Cluster} full @param {string[]} words */
async function timeCommand({ conflux }, full, words) {
  const { leader } = await full.roles()
  return timed(() => promisify(execFile)(conflux, [...words, '--at', leader.http]))
}

/** @param {Run} run @param {Cluster} full */
async function backup(run, full) {
  const file = join(directory, 'backup')
  const backUp = () => timeCommand(run, full, ['backup', file]).finally(() => rmSync(file, { force: true }))
  return [['a backup', await besideCopy(run, full, backUp)]]
}

/** @param {Run} run @param {Cluster} full */
async function purge(run, full) {
  const purgeAll = () => timeCommand(run, full, ['purge'])
  return [['a purge, in which all three nodes rewrite their files', await besideCopy(run, full, purgeAll)]]
}

const read = (/** @type {string} */ file) =>
  readFileSync(new URL(`../cards/containers/${file}`, import.meta.url), 'utf8')

/** @param {number[]} latencies */
function describeCalls(latencies) {
  const { p50, p99 } = percentiles(latencies)
  const slowest = latencies.reduce((most, latency) => Math.max(most, latency), 0)
  return `${shown(p50)} ms, p99 ${shown(p99)} ms, at most ${shown(slowest)} ms`
}

/** Upgrades with a `migrate` that changes every room, while one user calls. @param {Run} run @param {Cluster} full */
async function upgrade(run, full) {
  const next =
    'export const version = 2\nexport const migrate = (state) => ({ ...state, chat: state.chat.toReversed(), top: 1 })'
  const files = { 'limits.js': `${read('limits.js')}\n${next}\n`, 'table.js': read('table.js') }
  /** @type {number[]} */
  const latencies = []
  let isCalling = true
  const calling = (async () => {
    // oxlint-disable-next-line no-unmodified-loop-condition
    for (; isCalling; await sleep(10))
      latencies.push(await timed(() => full.clients[0].perform('count', [], { room: nameOf(full.cold()) })))
  })()
  const ask = () => full.ask('/editions', { edition: { entry: 'limits.js', files } })
  // A request ends before a long trial does, and the next one continues it.
  const trial = await timed(() =>
    until(
      'the upgrade',
      () => ask().catch((error) => (error.message === 'fetch failed' ? false : fail(error))),
      3600,
    ),
  )
  const duringTrial = latencies.splice(0)
  const { index } = await full.ask('/status')
  const seconds = 15
  await sleep(seconds * 1000)
  const swept = ((await full.ask('/status')).index - index) / 2 / seconds
  isCalling = false
  await calling
  if ((await full.ask(`/state?room=${nameOf(full.cold())}`)).state.top !== 1) fail('a room was not migrated')
  return [
    [
      'the trial of an upgrade',
      `${shown(trial / 1000)} s, ${shown((full.rooms / trial) * 1000)} rooms a second`,
    ],
    ['a call meanwhile', describeCalls(duringTrial)],
    [`rooms rewritten a second, in the ${seconds} s after it`, shown(swept)],
    ['a call meanwhile', describeCalls(latencies)],
  ]
}

export const SECTIONS = { calls, restart, away, scatter, repair, backup, purge, upgrade }
