'use strict'
// Follows docs/tutorial.md in a temporary directory. The page has four kinds of steps:
//
// - A block after "save this as `NAME`:" is a file.
// - A `console` block has commands after `$ `. Each must print the lines below it, if there are any, and exit with 0
//   or with the status that a following `echo $?` shows.
// - An `sh` block starts a node for each line.
// - `<!-- stop a b -->` stands for Ctrl-C in the terminals of those nodes.
//
// The test uses free ports, installs the package from its directory, and skips the slow start of `npx`.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { version } = require('../package.json')
const { freePort } = require('./port')

const PACKAGE = path.join(__dirname, '..')
const PAGE = path.join(PACKAGE, '../../docs/tutorial.md')
const STEP = /(?:[Ss]ave this as `(?<file>[^`]+)`:\n\n)?^```(?<language>\w*)\n(?<text>.*?)^```$|^<!-- stop (?<stop>[\w ]+) -->$/gms
const ADDRESS = /127\.0\.0\.1:\d+/g

/** Commands that change nothing. They are retried, because a cluster that has just started may still be settling. */
const READ_ONLY = /^npx conflux (?:status|state|upgrade .*--dry-run)\b/

/** Only a failing test waits this long. */
const PATIENCE_MS = 120_000

/** Retries `attempt` until it succeeds. @param {() => Promise<void>} attempt */
async function eventually(attempt) {
  const deadline = Date.now() + PATIENCE_MS
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (Date.now() > deadline) throw error
    }
    await sleep(50)
  }
}

/** Replaces each address of the page by a free one. @param {string} page */
async function withFreePorts(page) {
  const addresses = [...new Set(page.match(ADDRESS))]
  const ports = new Set()
  while (ports.size < addresses.length) ports.add(await freePort())
  return page.replace(ADDRESS, (address) => `127.0.0.1:${[...ports][addresses.indexOf(address)]}`)
}

/** Parses a `console` block. @param {string} text */
function commandsOf(text) {
  /** @type {{ line: string, output: string, status: number }[]} */
  const commands = []
  for (const entry of text.split(/^\$ /m).slice(1)) {
    const [line, ...rest] = entry.split('\n')
    const output = rest.join('\n')
    if (line === 'echo $?') commands[commands.length - 1].status = Number(output)
    else commands.push({ line, output, status: 0 })
  }
  return commands
}

/** The reader's terminals: a working directory, an environment and the running processes. */
class Terminals {
  #root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-tutorial-'))
  #directory = this.#root
  /** @type {NodeJS.ProcessEnv} */
  #env = { ...process.env, NODE: process.execPath, PACKAGE, npm_config_offline: 'true', npm_config_audit: 'false' }
  #running = new Set()
  /** The running nodes by id. */
  nodes = new Map()

  /** @param {string} line */
  #spawn(line) {
    const command = line
      .replace(/^npx conflux /, '"$NODE" node_modules/.bin/conflux ')
      .replace(`/path/to/conflux-${version}.tgz`, '--install-links=false "$PACKAGE"')
    // A process group of its own lets `close` kill the program together with its launcher.
    const child = spawn('sh', ['-c', `exec ${command}`], { cwd: this.#directory, env: this.#env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
    const job = { child, stdout: '', stderr: '', ended: once(child, 'close').finally(() => this.#running.delete(job)) }
    child.stdout.setEncoding('utf8').on('data', (text) => { job.stdout += text })
    child.stderr.setEncoding('utf8').on('data', (text) => { job.stderr += text })
    this.#running.add(job)
    return job
  }

  /** @param {string} name @param {string} text */
  save(name, text) {
    fs.writeFileSync(path.join(this.#directory, name), text)
  }

  /** @param {{ line: string, output: string, status: number }} command */
  async run({ line, output, status }) {
    const [, directory, name, value] = /^(?:cd (\S+)|export (\w+)=(\S+))$/.exec(line) ?? []
    if (directory) this.#directory = path.join(this.#directory, directory)
    else if (name) this.#env[name] = value
    else {
      const job = this.#spawn(line)
      const [actual] = await job.ended
      const report = `${line}\nexited with ${actual} and printed\n${job.stdout}${job.stderr}\nbut the page shows ${status} and\n${output}`
      assert.ok(actual === status && (output === '' || job.stdout === output), report)
    }
  }

  /** Starts nodes and waits until all are ready. @param {string[]} lines */
  async start(lines) {
    const started = lines.map((line) => {
      const [, id, address] = /--id (\w+) .*--http (\S+)/.exec(line) ?? assert.fail(`not the command of a node: ${line}`)
      this.nodes.set(id, this.#spawn(line))
      return { id, address, job: this.nodes.get(id) }
    })
    const exited = () => started.find(({ job }) => !this.#running.has(job))
    for (const { id, address, job } of started) {
      await eventually(async () => {
        if (exited()) return
        const answer = await fetch(`http://${address}/readyz`)
        assert.ok(answer.ok, `node ${id} is not ready: ${await answer.text()}\n${job.stderr}`)
      })
    }
    assert.ok(!exited(), `node ${exited()?.id} exited:\n${exited()?.job.stderr}`)
  }

  /** @param {string} id */
  async stop(id) {
    const job = this.nodes.get(id)
    this.nodes.delete(id)
    job.child.kill('SIGINT')
    assert.deepEqual(await job.ended, [0, null], `node ${id} did not exit cleanly:\n${job.stderr}`)
  }

  /** Kills every process that is left, and removes the directory. */
  close() {
    for (const { child } of this.#running) {
      try {
        process.kill(-child.pid, 'SIGKILL')
      } catch {
        // The group has just ended.
      }
    }
    this.#running.clear()
    fs.rmSync(this.#root, { recursive: true, force: true, maxRetries: 5 })
  }
}

test('the commands of the tutorial print what it shows', { timeout: 3 * PATIENCE_MS }, async (t) => {
  const terminals = new Terminals()
  t.after(() => terminals.close())
  // Detached processes would outlive an interrupted test.
  process.once('exit', () => terminals.close())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(1))

  const page = await withFreePorts(fs.readFileSync(PAGE, 'utf8'))
  let commands = 0
  for (const { groups: { file, language, text, stop } } of page.matchAll(STEP)) {
    if (file) terminals.save(file, text)
    else if (stop) await Promise.all(stop.split(' ').map((id) => terminals.stop(id)))
    else if (language === 'sh') await terminals.start(text.trimEnd().split('\n'))
    else {
      assert.equal(language, 'console', `this block is neither a file nor commands:\n${text}`)
      for (const command of commandsOf(text)) {
        await (READ_ONLY.test(command.line) ? eventually(() => terminals.run(command)) : terminals.run(command))
        commands += 1
      }
    }
  }
  assert.ok(commands > 0, 'the page has no commands')
  assert.deepEqual([...terminals.nodes.keys()], [], 'the page leaves nodes running')
})
