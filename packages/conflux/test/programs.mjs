// Runs processes of `conflux` and servers on loopback, in a temporary directory, until a test ends.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { built, programEnvironment } from '../lib/native.js'
import { freePort } from './port.js'

/** The variables with which the package starts the program. */
export const BY_NODE = (({ CONFLUX_NODE, CONFLUX_BUNDLER }) => ({ CONFLUX_NODE, CONFLUX_BUNDLER }))(
  programEnvironment(),
)

export class Programs {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-programs-'))
  log = ''
  #ends = []

  constructor(t, files = {}) {
    this.write(files)
    t.after(async () => {
      for (const end of this.#ends.toReversed()) await end()
      fs.rmSync(this.directory, { recursive: true })
    })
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
    const child = spawn(program, args, {
      cwd: this.directory,
      env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin`, ...env },
    })
    child.log = ''
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text) =>
        [this, child].forEach((it) => {
          it.log += text
        }),
      )
    child.stop = async (signal) => child.kill(signal) && once(child, 'exit')
    this.#ends.push(() => child.stop('SIGKILL'))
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
    return this.serving([...own, '--users', '127.0.0.1:0', ...flags], env)
  }

  async serving(args, env) {
    const child = this.start(args, { env })
    child.users = await this.until(() => {
      assert.equal(child.exitCode, null, child.log)
      return child.log.match(/serves users at (\S+),/)?.[1]
    })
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
      timeout: 120_000,
      onError: (error) => {
        this.log += `${error}\n`
      },
      ...options,
    })
    this.#ends.push(client.close)
    return client
  }

  async until(condition) {
    for (const end = Date.now() + 120_000; ; await sleep(10)) {
      const result = await condition()
      if (result) return result
      assert.ok(Date.now() < end, `still false: ${condition}\n${this.log.slice(-4000)}`)
    }
  }
}

export const manualPage = (name) => fs.readFileSync(new URL(`../../../docs/${name}`, import.meta.url), 'utf8')

/** Returns a page's first block in that language, or a later one. */
export const blockOf = (page, language, nth = 0) => page.split(`\`\`\`${language}\n`)[nth + 1].split('```')[0]
