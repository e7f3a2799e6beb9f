// Runs shell scripts as root on one machine, through `ssh`.

import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { Duplex } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { Refusal, indented, refuse } from './report.js'

/** The exit status of `ssh` when the connection fails. */
const NO_CONNECTION = 255

/** Quotes a word for the shell. @param {string} word */
export const quoted = (word) => `'${word.replaceAll("'", "'\\''")}'`

const PRIVATE = new net.BlockList()
for (const [prefix, bits] of /** @type {const} */ ([
  ['10.0.0.0', 8],
  ['172.16.0.0', 12],
  ['192.168.0.0', 16],
  ['100.64.0.0', 10],
]))
  PRIVATE.addSubnet(prefix, bits)
PRIVATE.addSubnet('fc00::', 7, 'ipv6')

/** @typedef {{ status: number, stdout: string, errors: string, output: string }} Ran `output` has both streams */

/** The error of a connection that has failed, or could not be made. */
export class Unreachable extends Refusal {}

export class Machine {
  /** @type {string[]} */
  #options
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #holder

  /** @param {import('./project.js').Destination} destination @param {string} directory for the socket of the shared connection */
  constructor({ id, ssh, address }, directory) {
    this.id = id
    this.ssh = ssh
    // The ssh of Windows cannot share a connection, and the path of a socket is limited to about 100 bytes.
    const shared =
      process.platform === 'win32' || directory.length > 75
        ? []
        : ['ControlMaster=auto', 'ControlPersist=no', `ControlPath=${path.join(directory, id)}`]
    this.#options = ['ConnectTimeout=15', 'ServerAliveInterval=10', ...shared].flatMap((option) => [
      '-o',
      option,
    ])
    const { stdout, error } = spawnSync('ssh', ['-G', ssh], { encoding: 'utf8' })
    if (error !== undefined) refuse(`ssh cannot be started: ${error.message}`)
    /** @type {string} */
    this.address =
      address ??
      /^hostname ([\w.:-]+)\r?$/m.exec(stdout)?.[1] ??
      refuse(`ssh does not accept ${ssh}: check machines.${id} in deploy.json`)
  }

  /** Whether unencrypted traffic to the machine's address stays within a private network. */
  get isPrivate() {
    return (
      net.isIP(this.address) !== 0 && PRIVATE.check(this.address, net.isIPv6(this.address) ? 'ipv6' : 'ipv4')
    )
  }

  /** @param {number} port */
  at(port) {
    return `${net.isIPv6(this.address) ? `[${this.address}]` : this.address}:${port}`
  }

  /** @param {string} command a line for `sh` */
  #spawn(command) {
    const asRoot = `if [ "$(id -u)" = 0 ]; then ${command}; else sudo -n ${command}; fi`
    const child = spawn('ssh', [...this.#options, '-T', this.ssh, `sh -c ${quoted(asRoot)}`])
    // A failed connection shows in the exit status.
    child.stdin.on('error', () => {})
    return child
  }

  /** @param {import('node:child_process').ChildProcessWithoutNullStreams} child @returns {Promise<Ran>} */
  async #collect(child) {
    const ran = { status: 0, stdout: '', errors: '', output: '' }
    child.stdout.setEncoding('utf8').on('data', (text) => {
      ran.stdout += text
    })
    child.stderr.setEncoding('utf8').on('data', (text) => {
      ran.errors += text
    })
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text) => {
        ran.output += text
      })
    ran.status = (await once(child, 'close'))[0] ?? NO_CONNECTION
    if (ran.status === NO_CONNECTION)
      throw new Unreachable(`the connection to ${this.id} (${this.ssh}) has failed:\n${indented(ran.output)}`)
    return ran
  }

  /** Connects, and keeps other deploys away until this process ends. */
  lock() {
    return this.#hold('flock --wait 5 --conflict-exit-code 75 /run/conflux-deploy.lock')
  }

  /** Keeps the shared connection open until `unlock`, or until this process ends. It keeps no deploy away. */
  async stayConnected() {
    if (this.#holder?.stdin?.writable !== true) await this.#hold('env')
  }

  /**
   * Starts a shell that lasts until its input ends.
   *
   * @param {string} wrapper the command that runs the shell
   */
  async #hold(wrapper) {
    const child = this.#spawn(`${wrapper} sh -c 'echo locked; cat'`)
    const ended = this.#collect(child)
    this.#holder = child
    // The shell's start-up files may print something first.
    const locked = new Promise((resolve) => {
      child.stdout.on('data', (text) => text.includes('locked\n') && resolve(null))
    })
    const failed = await Promise.race([locked, ended])
    if (failed === null) return void ended.catch(() => {})
    refuse(
      failed.status === 75
        ? `another deploy to ${this.id} is running: wait for it to end`
        : `${this.ssh} must be root, or use sudo without a password:\n${indented(failed.output)}`,
    )
  }

  unlock() {
    this.#holder?.stdin?.end()
  }

  /**
   * Opens a connection from the machine to an address. Unlike a forwarded port, no other program of this computer can use it.
   *
   * @param {string} address
   */
  tunnel(address) {
    const child = spawn('ssh', [...this.#options, '-W', address, this.ssh])
    const stream = new Duplex({
      allowHalfOpen: false,
      read: () => child.stdout.resume(),
      write: (chunk, _, done) => child.stdin.write(chunk, () => done()),
      final: (done) => child.stdin.end(() => done()),
      destroy(error, done) {
        child.kill()
        child.stdout.destroy()
        done(error)
      },
    })
    let errors = ''
    let hasAnswered = false
    child.stdin.on('error', () => {})
    child.stderr.setEncoding('utf8').on('data', (text) => {
      errors += text
    })
    child.stdout.on('data', (chunk) => {
      hasAnswered = true
      if (!stream.push(chunk)) child.stdout.pause()
    })
    child.stdout.on('end', () => {
      if (!hasAnswered) return void child.stdin.end()
      stream.push(null)
      // An idle connection has no reader that would notice its end.
      stream.read(0)
    })
    child.on('error', (error) => stream.destroy(error))
    child.on('close', () => {
      if (!hasAnswered) stream.destroy(new Unreachable(errors.trim() || `${address} has not answered`))
    })
    return stream
  }

  /**
   * Runs a script. It arrives on standard input, so that no secret appears in a list of processes. The shell parses all of it first,
   * and so never runs half of one. Scripts take turns, because that of an interrupted deploy may still run.
   *
   * @param {string} script @param {boolean} [takesTurn] @param {(line: string) => void} [onErrorLine] gets each line of standard error at once
   */
  attempt(script, takesTurn = true, onErrorLine) {
    const child = this.#spawn(takesTurn ? 'flock /run/conflux-step.lock sh -s' : 'sh -s')
    child.stdin.end(
      `main() {\nset -eu\ntrap '' PIPE\ncd /\nPATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n${script}\n}\nmain </dev/null\n`,
    )
    if (onErrorLine !== undefined) createInterface(child.stderr).on('line', onErrorLine)
    return this.#collect(child)
  }

  /** Like `attempt`, but fails unless the script succeeds. @param {string} what @param {string} script @param {(line: string) => void} [onErrorLine] */
  async run(what, script, onErrorLine) {
    const ran = await this.attempt(script, true, onErrorLine)
    return ran.status === 0 ? ran : refuse(`${this.id}: cannot ${what}:\n${indented(ran.output)}`)
  }

  /** Copies a local file to the machine, as a whole or not at all. @param {string} from @param {string} to needs no quotes */
  async send(from, to) {
    const { size } = fs.statSync(from)
    const child = this.#spawn(
      `sh -c ${quoted(`umask 077; cat > ${to}.part && [ $(stat -c %s ${to}.part) = ${size} ] && chown conflux: ${to}.part && mv ${to}.part ${to}`)}`,
    )
    const sent = pipeline(fs.createReadStream(from), child.stdin).catch(String)
    const ran = await this.#collect(child)
    if (ran.status !== 0)
      refuse(`${this.id}: cannot receive ${from}:\n${indented(ran.output || `${await sent}`)}`)
  }

  /** Copies a file of the machine to a new local one that only its owner can read. @param {string} from needs no quotes @param {string} to */
  async fetch(from, to) {
    const child = this.#spawn(`cat ${from}`)
    child.stderr.resume()
    const part = `${to}.part`
    const saved = pipeline(child.stdout, fs.createWriteStream(part, { mode: 0o600, flush: true }))
    const [[status], error] = await Promise.all([once(child, 'close'), saved.catch(String)])
    if (status === 0 && error === undefined) return fs.renameSync(part, to)
    fs.rmSync(part, { force: true })
    refuse(`cannot save ${to} (${error ?? 'the connection has failed'}). It stays at ${from} on ${this.id}`)
  }

  /** Copies the content of a local directory into a new one on the machine. @param {string} from @param {string} to */
  async upload(from, to) {
    const child = this.#spawn(
      `flock /run/conflux-step.lock sh -c ${quoted(`rm -rf ${to} && mkdir -m 700 ${to} && tar -xz --no-same-owner -C ${to}`)}`,
    )
    // Without the variable, the tar of macOS adds a file for each one with attributes.
    const tar = spawn('tar', ['-czf', '-', '.'], {
      cwd: from,
      env: { ...process.env, COPYFILE_DISABLE: '1' },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    tar.stdout.pipe(child.stdin)
    child.on('close', () => tar.stdout.destroy())
    const [ran, [status]] = await Promise.all([this.#collect(child), once(tar, 'close')])
    if (ran.status !== 0 || status !== 0)
      refuse(`${this.id}: cannot upload the release:\n${indented(ran.output)}`)
  }
}
