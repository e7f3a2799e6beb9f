// Runs processes of `conflux` and servers on loopback, in a temporary directory, until a test ends.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePort, launch, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { built, programEnvironment } from '../lib/native.js'
import './open-http.js'

/** The variables with which the package starts the program. */
export const BY_NODE = (({ CONFLUX_NODE, CONFLUX_BUNDLER }) => ({ CONFLUX_NODE, CONFLUX_BUNDLER }))(
  programEnvironment(),
)

export const TIMEOUT_MS = 120_000

export class Programs {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-programs-'))
  #ends = []
  #programs = []
  #clientErrors = ''

  constructor(t, files = {}) {
    this.write(files)
    t.after(async () => {
      for (const end of this.#ends.toReversed()) await end()
      fs.rmSync(this.directory, { recursive: true })
    })
  }

  /** The output of all programs, and the errors of all clients. */
  get log() {
    return this.#programs.map((program) => program.log).join('') + this.#clientErrors
  }

  write(files) {
    for (const [name, text] of Object.entries(files)) {
      fs.mkdirSync(path.dirname(path.join(this.directory, name)), { recursive: true })
      fs.writeFileSync(path.join(this.directory, name), text, { mode: 0o600 })
    }
  }

  /** Makes this package, or those that it has installed, importable from the directory. */
  link(...names) {
    for (const name of names) {
      const to = path.join(this.directory, 'node_modules', name)
      fs.mkdirSync(path.dirname(to), { recursive: true })
      fs.symlinkSync(
        fileURLToPath(new URL(name === 'conflux' ? '..' : `../node_modules/${name}`, import.meta.url)),
        to,
      )
    }
  }

  /** Starts nginx at the port `front` with the recipe of the manual. `placed` puts the nodes' addresses into it. It needs the certificate of shop.example. */
  nginx(front, placed) {
    const site = placed(blockOf(manualPage('operating/users-port.md'), 'nginx'))
      .replace('listen 443', `listen 127.0.0.1:${front}`)
      .replaceAll('/etc/nginx', this.directory)
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((name) => `${name}_temp_path ${name};`)
      .join(' ')
    this.write({
      [`nginx-${front}.conf`]: `daemon off; master_process off; pid nginx-${front}.pid; events {} http { access_log off; ${paths}\n${site}}`,
    })
    return this.start(['-p', this.directory, '-c', `nginx-${front}.conf`, '-e', 'stderr'], {
      program: 'nginx',
    })
  }

  read = (name) => fs.readFileSync(path.join(this.directory, name))
  run = (...args) =>
    execFileSync(built('conflux'), args, { cwd: this.directory, stdio: 'pipe', encoding: 'utf8' })

  start(args, { program = built('conflux'), env } = {}) {
    // Debian keeps nginx in /usr/sbin, which only root has in its PATH.
    const PATH = `${process.env.PATH}:/usr/sbin`
    const child = launch(args, { program, cwd: this.directory, env: { PATH, ...env } })
    this.#programs.push(child)
    this.#ends.push(() => child.stop())
    return child
  }

  /** Starts a cluster of one node with `app.js`. Its `users` is the address of that port. */
  async node(flags, env) {
    const own = [
      'node',
      'app.js',
      '--id',
      'a',
      '--cluster-size',
      '1',
      '--listen',
      `tcp://127.0.0.1:${await freePort()}`,
    ]
    if (!flags.some((flag) => flag.startsWith('--data'))) own.push('--in-memory')
    return this.serving([...own, '--users', '127.0.0.1:0', ...flags], env)
  }

  async serving(args, env) {
    const child = this.start(args, { env })
    const [, users] = await child.prints(/serves users at (\S+),/, { timeout: TIMEOUT_MS })
    child.users = users
    return child
  }

  /** Returns the server's port. */
  async listen(server) {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    server.on('connection', (socket) => this.#ends.push(() => socket.destroy()))
    this.#ends.push(() => server.close())
    return server.address().port
  }

  connect(address, options) {
    const client = connect(address, {
      WebSocket,
      timeout: TIMEOUT_MS,
      onError: (error) => {
        this.#clientErrors += `${error}\n`
      },
      ...options,
    })
    this.#ends.push(client.close)
    return client
  }

  /** After a timeout, the error shows the end of each program's log. */
  until(condition) {
    const seen = () =>
      [...this.#programs.map((program) => program.log.slice(-2000)), this.#clientErrors].join('\n')
    return until(condition, { timeout: TIMEOUT_MS, seen })
  }
}

export const manualPage = (name) => fs.readFileSync(new URL(`../../../docs/${name}`, import.meta.url), 'utf8')

/** Returns a page's first block in that language, or a later one. */
export const blockOf = (page, language, nth = 0) => page.split(`\`\`\`${language}\n`)[nth + 1].split('```')[0]
