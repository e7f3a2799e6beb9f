#!/usr/bin/env node
'use strict'
// Measures the npm package beside version 1.1.8 of 2016, and writes `bench/NPM.md`.

const { execFileSync, fork, spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const net = require('node:net')
const os = require('node:os')
const path = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { report } = require('./report')

/** @typedef {import('./load').Load} Load */
/** @typedef {import('./load').Figures} Figures */
/** @typedef {{ name: string, file: string, heartbeatInterval?: number, hasDisk: boolean }} Subject */
/** @typedef {{ channel: 'memory' | 'redis', callers: number, parts: number }} Row */

const REPORT = path.join(__dirname, '..', 'NPM.md')
const BUILT = path.join(__dirname, '..', '..', 'packages', 'conflux')

const HELP = `Measures the npm package conflux beside version 1.1.8 of 2016, and writes bench/NPM.md

Usage: node bench/npm/compare.js [OPTIONS]

  --rounds N      how often each row is measured [default: 5]
  --seconds S     the length of a row; the row with 256 callers takes 8 times as long [default: 3]
  --package PATH  the new package, a .tgz or a directory [default: packages/conflux]
  --help          this text

Example, in the root of the repository. Nothing else should run meanwhile:
  cargo xtask npm
  npm install --prefix bench/npm
  node bench/npm/compare.js --rounds 3 --package conflux-2.3.0.tgz

redis-server must be installed. The defaults take about 10 minutes.`

/** @type {Row[]} */
const ROWS = [
  { channel: 'memory', callers: 1, parts: 1 },
  { channel: 'memory', callers: 256, parts: 8 },
  { channel: 'redis', callers: 64, parts: 1 },
]

/** A process that has not answered by then is ended. */
const GRACE_MS = 30_000

/** Version 1 may lose its leader on a busy machine, and then commits nothing for seconds. */
const ATTEMPTS_MAX = 3

/** @type {Set<import('node:child_process').ChildProcess>} */
const running = new Set()

/** What the nodes and the package manager write. */
const temporary = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-bench-'))

process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
  fs.rmSync(temporary, { recursive: true, force: true })
})
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

/** An error that the user can correct. */
class UsageError extends Error {}

/** @param {string} name @param {string} text */
function positive(name, text) {
  const number = Number(text)
  if (number > 0 && number < 1e6) return number
  throw new UsageError(`--${name} is ${JSON.stringify(text)}; it must be a positive number`)
}

function options() {
  /** @type {{ [name: string]: any }} */
  let values
  try {
    ;({ values } = parseArgs({
      options: {
        rounds: { type: 'string', default: '5' },
        seconds: { type: 'string', default: '3' },
        package: { type: 'string', default: BUILT },
        help: { type: 'boolean', short: 'h' },
      },
    }))
  } catch (error) {
    throw new UsageError(/** @type {Error} */ (error).message)
  }
  if (values.help === true) {
    console.log(HELP)
    process.exit()
  }
  const rounds = positive('rounds', values.rounds)
  if (!Number.isInteger(rounds)) throw new UsageError(`--rounds is ${rounds}; it must be a whole number`)
  const given = path.resolve(values.package)
  const isThere = given.endsWith('.tgz')
    ? fs.existsSync(given)
    : fs.existsSync(path.join(given, 'package.json'))
  if (!isThere) throw new UsageError(`--package: ${given} is not a package; build one by \`cargo xtask npm\``)
  return { rounds, seconds: positive('seconds', values.seconds), given }
}

/** The directory of the new package. @param {string} given */
function installed(given) {
  if (!given.endsWith('.tgz')) return given
  const words = ['install', '--silent', '--no-audit', '--no-fund', '--prefix', temporary, given]
  execFileSync('npm', words, { stdio: ['ignore', 'ignore', 'inherit'] })
  return path.join(temporary, 'node_modules', 'conflux')
}

/** @param {string} given @returns {Subject[]} */
function subjects(given) {
  const file = installed(given)
  const { version } = JSON.parse(fs.readFileSync(path.join(file, 'package.json'), 'utf8'))
  const first = path.join(__dirname, 'node_modules', 'conflux-1')
  if (!fs.existsSync(first))
    throw new UsageError('conflux 1.1.8 is not installed: run `npm install --prefix bench/npm`')
  return [
    { name: `conflux ${version}`, file, hasDisk: true },
    { name: 'conflux 1.1.8', file: first, hasDisk: false },
    { name: 'conflux 1.1.8 (heartbeat 1 ms)', file: first, heartbeatInterval: 1, hasDisk: false },
  ]
}

/** Starts a Redis server that saves nothing; gives its address. */
async function startRedis() {
  const probe = net.createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = /** @type {net.AddressInfo} */ (probe.address())
  probe.close()
  await once(probe, 'close')
  const redis = spawn(
    'redis-server',
    ['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--dir', temporary],
    { stdio: 'ignore' },
  )
  running.add(redis)
  await once(redis, 'spawn').catch((error) => {
    throw new UsageError(`cannot start redis-server: ${error.message}; install Redis`)
  })
  for (;;) {
    if (redis.exitCode !== null) throw new Error(`redis-server ended with exit code ${redis.exitCode}`)
    const socket = net.connect(port, '127.0.0.1')
    const isThere = await once(socket, 'connect').then(
      () => true,
      () => false,
    )
    socket.destroy()
    if (isThere) return `redis://127.0.0.1:${port}`
    await sleep(10)
  }
}

let measurements = 0

/**
 * Measures a row in a new process.
 *
 * @param {Subject} subject @param {Row} row @param {number} seconds @param {string} redis
 * @returns {Promise<Figures>}
 */
async function measured({ file, heartbeatInterval, hasDisk }, { channel, callers, parts }, seconds, redis) {
  measurements += 1
  const disk = path.join(temporary, `disks-${measurements}`)
  /** @type {Load} */
  const load = {
    file,
    callers,
    seconds,
    parts,
    channel:
      channel === 'memory'
        ? { name: channel }
        : { name: channel, connectionString: redis, channelName: `bench-${measurements}` },
    ...(heartbeatInterval === undefined ? {} : { heartbeatInterval }),
    ...(channel === 'redis' && hasDisk ? { disk } : {}),
  }
  // Version 1 adds a listener for each call, and Node warns of that.
  const child = fork(path.join(__dirname, 'load.js'), {
    execArgv: ['--no-warnings'],
    env: { ...process.env, NODE_ENV: 'production' },
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  })
  running.add(child)
  let said = ''
  child.stderr?.on('data', (text) => {
    said = `${said}${text}`.slice(-2000)
  })
  const timer = setTimeout(() => child.kill('SIGKILL'), 1000 * seconds * parts + GRACE_MS)
  try {
    return await new Promise((resolve, reject) => {
      child.once('message', resolve)
      child.once('error', reject)
      child.once('close', (code, signal) => {
        reject(
          new Error(
            signal === null
              ? `exit code ${code}: ${/^\w*Error: .*/m.exec(said)?.[0] ?? said}`
              : 'no answer in time',
          ),
        )
      })
      child.send(load)
    })
  } finally {
    clearTimeout(timer)
    if (child.exitCode === null && child.signalCode === null) {
      child.kill('SIGKILL')
      await once(child, 'exit')
    }
    running.delete(child)
    fs.rmSync(disk, { recursive: true, force: true })
  }
}

async function main() {
  const { rounds, seconds, given } = options()
  const compared = subjects(given)
  const redis = await startRedis()
  /** @type {import('./report').Result[]} */
  const results = []
  /** @type {string[]} */
  const failures = []
  for (let round = 0; round < rounds; round += 1) {
    for (const row of ROWS) {
      for (const subject of compared) {
        const what = `round ${round + 1}, ${row.channel}, callers: ${row.callers}, ${subject.name}`
        for (let attempt = 1; ; attempt += 1) {
          try {
            const figures = await measured(subject, row, seconds, redis)
            results.push({ row, subject: subject.name, figures })
            console.error(`${what}: ${Math.round(figures.rates[0])} a second`)
            break
          } catch (error) {
            const failure = `${what}: ${/** @type {Error} */ (error).message}`
            if (attempt === ATTEMPTS_MAX) throw new UsageError(`cannot measure ${failure}`)
            failures.push(failure)
            console.error(failure)
          }
        }
      }
    }
  }
  const text = report(results, failures, {
    rounds,
    seconds,
    rows: ROWS,
    subjects: compared.map(({ name }) => name),
  })
  fs.writeFileSync(REPORT, text)
  console.log(text)
}

main().then(
  () => process.exit(),
  (error) => {
    console.error(error instanceof UsageError ? `error: ${error.message}` : error)
    process.exit(error instanceof UsageError ? 2 : 1)
  },
)
