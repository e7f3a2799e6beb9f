#!/usr/bin/env node
// Measures the npm package beside version 1.1.8 of 2016, and writes `bench/NPM.md`.

import { execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { directory, freePorts, killAtExit, start, until } from '../launcher/processes.js'
import { report } from './report.js'

/** @typedef {import('./load.cjs').Load} Load */
/** @typedef {import('./load.cjs').Figures} Figures */
/** @typedef {{ name: string, file: string, heartbeatInterval?: number, hasDisk: boolean }} Subject */
/** @typedef {{ channel: 'memory' | 'redis', callers: number, parts: number }} Row */

const HERE = fileURLToPath(new URL('.', import.meta.url))
const REPORT = path.join(HERE, '..', 'NPM.md')
const BUILT = path.join(HERE, '..', '..', 'packages', 'conflux')

const HELP = `Measures the npm package conflux beside version 1.1.8 of 2016, and writes bench/NPM.md

Usage: node bench/npm/compare.js [OPTIONS]

  --rounds N      how often each row is measured [default: 5]
  --seconds S     the length of a row; the row with 256 callers takes 8 times as long [default: 3]
  --package PATH  the new package, a .tgz or a directory [default: packages/conflux]
  --help          this text

Example, in the root of the repository. Nothing else should run meanwhile:
  cargo xtask npm
  npm install --prefix bench/npm
  node bench/npm/compare.js --rounds 3 --package conflux-2.4.0.tgz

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

/** Returns the directory of the new package. @param {string} given */
function installed(given) {
  if (!given.endsWith('.tgz')) return given
  const words = ['install', '--silent', '--no-audit', '--no-fund', '--prefix', directory, given]
  execFileSync('npm', words, { stdio: ['ignore', 'ignore', 'inherit'] })
  return path.join(directory, 'node_modules', 'conflux')
}

/** @param {string} given @returns {Subject[]} */
function subjects(given) {
  const file = installed(given)
  const { version } = JSON.parse(fs.readFileSync(path.join(file, 'package.json'), 'utf8'))
  const first = path.join(HERE, 'node_modules', 'conflux-1')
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
  const [port] = await freePorts(1)
  const flags = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--dir', directory]
  await start('redis-server', flags).catch((error) => {
    throw new UsageError(`cannot start redis-server: ${error.message}; install Redis`)
  })
  await until('redis-server', async () => {
    const socket = net.connect(port, '127.0.0.1')
    const isThere = await once(socket, 'connect').then(
      () => true,
      () => false,
    )
    socket.destroy()
    return isThere
  })
  return `redis://127.0.0.1:${port}`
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
  const disk = path.join(directory, `disks-${measurements}`)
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
  const child = fork(path.join(HERE, 'load.cjs'), {
    execArgv: ['--no-warnings'],
    env: { ...process.env, NODE_ENV: 'production' },
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  })
  killAtExit(child)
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
    fs.rmSync(disk, { recursive: true, force: true })
  }
}

async function main() {
  const { rounds, seconds, given } = options()
  const compared = subjects(given)
  const redis = await startRedis()
  /** @type {import('./report.js').Result[]} */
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
