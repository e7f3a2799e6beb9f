'use strict'
// Follows docs/tutorial.md in a temporary directory. The page has these kinds of steps:
//
// - A block after "Save this as `NAME`:" or "Append this to `NAME`:" goes into that file.
// - A `diff` block replaces one line of app.js.
// - A `console` block has commands after `$ `. Each must exit with 0.
// - An `sh` block starts a server for each line: `dev`, or a node, which is named by its id.
// - A `text` block is typed at the prompt of `dev`.
// - `<!-- stop a b -->` stands for Ctrl-C in the terminals of those servers.
// - `<!-- browser: NAME -->` stands for the clicks that the text before it describes. `browserSteps` has them.
//
// The test uses free ports, installs the package from its directory, and skips the slow start of `npx`.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { eventually, freePort, launch, until } = require('conflux/testing')
const { version } = require('../package.json')

const PACKAGE = path.join(__dirname, '..')
const PAGE = path.join(PACKAGE, '../../docs/tutorial.md')
const STEP =
  /(?:(?<verb>Save this as|Append this to) `(?<file>[^`]+)`:\n\n)?^```(?<language>\w*)\n(?<text>.*?)^```$|^<!-- (?:stop (?<stop>[\w ]+)|browser: (?<clicks>\w+)) -->$/gms
const PORT = /(?<=127\.0\.0\.1:)\d+/g

/** Commands that are safe to repeat. They are retried, because a cluster that has just started may still be settling. */
const REPEATABLE = /^npx conflux (?:status|leader transfer|perform open|upgrade .*--dry-run)\b/

/** Only a failing test waits this long. */
const WAIT = { timeout: 120_000 }

/** Maps the page's ports to free ones. These are consecutive, as `conflux dev` needs. @param {string} page */
async function freePortsFor(page) {
  const wanted = [...new Set(page.match(PORT))].toSorted()
  const first = await freePort(wanted.length)
  return Object.fromEntries(wanted.map((port, nth) => [port, first + nth]))
}

/** The reader's terminals: a working directory, an environment and the running processes. */
class Terminals {
  #root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-tutorial-'))
  #directory = this.#root
  /** @type {NodeJS.ProcessEnv} */
  #env = {
    NODE: process.execPath,
    PACKAGE,
    npm_config_offline: 'true',
    npm_config_audit: 'false',
    CONFLUX_OPEN_HTTP: '',
  }
  /** @type {import('conflux/testing').Program[]} */
  #jobs = []
  /** The running servers by name. */
  servers = new Map()

  /** @param {string} line */
  #spawn(line) {
    const command = line
      .replace(/^npx conflux /, '"$NODE" node_modules/.bin/conflux ')
      .replace(`/path/to/conflux-${version}.tgz`, '--install-links=false "$PACKAGE"')
    // A process group of its own lets `close` kill the program together with its launcher.
    const job = launch(['-c', `exec ${command}`], {
      program: 'sh',
      cwd: this.#directory,
      env: this.#env,
      group: true,
    })
    this.#jobs.push(job)
    return job
  }

  /** @param {string} name @param {string} text @param {'w' | 'a'} flag */
  save(name, text, flag = 'w') {
    fs.writeFileSync(path.join(this.#directory, name), text, { flag })
  }

  /** Edits app.js, and waits until `dev` has loaded it, if that runs. @param {string} diff */
  async edit(diff) {
    const [, before, after] =
      /^-(.+\n)\+(.+\n)$/.exec(diff) ?? assert.fail(`not a change of one line:\n${diff}`)
    const parts = fs.readFileSync(path.join(this.#directory, 'app.js'), 'utf8').split(before)
    assert.equal(parts.length, 2, `app.js must have this line once: ${before}`)
    this.save('app.js', parts.join(after))
    if (this.servers.has('dev')) await this.prints('dev', /reloaded/)
  }

  /** @param {string} line */
  async run(line) {
    if (line.startsWith('cd ')) {
      this.#directory = path.join(this.#directory, line.slice(3))
      return
    }
    const job = this.#spawn(line)
    job.stdin.end()
    const status = await job.ended
    assert.equal(status, 0, `${line}\nexited with ${status} and printed\n${job.log}`)
  }

  /** Starts a server and waits until it is ready. @param {string} line */
  async start(line) {
    const [name] = /(?<=--id )\w+|\bdev\b/.exec(line) ?? assert.fail(`not the command of a server: ${line}`)
    const job = this.#spawn(line)
    this.servers.set(name, job)
    for (const [, address] of line.matchAll(/--(?:users|http) (\S+)/g))
      await job.ready(`http://${address}/readyz`, WAIT)
  }

  /** Waits for a server's output, and returns the match. @param {string} name @param {RegExp} pattern */
  prints(name, pattern) {
    return this.servers.get(name).prints(pattern, WAIT)
  }

  /** Waits until any running server has printed a text. @param {string} text */
  anyPrints(text) {
    return until(text, () => [...this.servers.values()].some(({ log }) => log.includes(text)), WAIT)
  }

  /** Types at the prompt of `dev`, and waits for an action. @param {string} text */
  async prompt(text) {
    this.servers.get('dev').stdin.write(text)
    await this.prints('dev', /"action"/)
  }

  /** @param {string} name */
  async stop(name) {
    const job = this.servers.get(name)
    this.servers.delete(name)
    // The launcher passes the signal on, so the program would get a signal to the group twice.
    process.kill(job.pid, 'SIGINT')
    assert.equal(await job.ended, name === 'dev' ? 130 : 0, `${name} did not exit cleanly:\n${job.log}`)
  }

  /** Kills every process that is left, and removes the directory. */
  close() {
    for (const job of this.#jobs) job.kill()
    fs.rmSync(this.#root, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Makes calls as the window's guest, without the page's code. Returns the outcomes, their messages and the view. */
const callDirectly = (page, calls) =>
  page.evaluate(async (list) => {
    const client = (await import('/users.js')).connect(location.origin)
    const show = client.room('Hamlet')
    const errors = await Promise.all(
      list.map(([method, ...args]) =>
        show.perform(method, args).then(
          () => null,
          (error) => error,
        ),
      ),
    )
    const outcomes = errors.map((error) => error?.code ?? 'accepted')
    const messages = errors.map((error) => error?.message)
    return { outcomes, messages, seats: await show.view('seats', []).ready().finally(client.close) }
  }, calls)

async function assertRejected(page, calls) {
  const { outcomes, messages } = await callDirectly(page, calls)
  assert.deepEqual(
    outcomes,
    calls.map(() => 'rejected'),
    messages.join('\n'),
  )
}

/**
 * Opens two windows with separate storage, and returns the reader's steps in them, in the page's order.
 *
 * @param {import('node:test').TestContext} t @param {Terminals} terminals @param {string} url
 */
async function browserSteps(t, terminals, url) {
  const { launchBrowser, shows, textOf, type } = await import('./devtools.mjs')
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const windows = await Promise.all(
    [browser, await browser.createBrowserContext()].map((context) => context.newPage({ type: 'window' })),
  )
  const [anna, ben] = windows
  const errors = []
  for (const page of windows) page.on('pageerror', (error) => errors.push(error))

  const sees = (page, seat, status) => shows(page, `button:nth-child(${seat})`, status)
  async function choose(page, seat, status) {
    await sees(page, seat, status)
    // Each update replaces the buttons, so one task both finds and clicks.
    await page.evaluate((nth) => document.querySelector(`button:nth-child(${nth})`).click(), seat)
  }
  async function confirm(page, seat, email) {
    await type(page, 'Email', email)
    await choose(page, seat, 'held')
    await terminals.anyPrints(`Ticket for Hamlet, seat ${seat}: ${email}`)
    await Promise.all(windows.map((one) => sees(one, seat, one === page ? 'mailed' : 'taken')))
    await shows(page, 'pre', `Seat ${seat}: ${email}`)
  }
  async function holdAndBook(page, seat, email) {
    await choose(page, seat, 'free')
    await confirm(page, seat, email)
  }

  return {
    async book() {
      await Promise.all(windows.map((page) => page.goto(url)))
      await choose(anna, 3, 'free')
      await shows(anna, 'output', /^Book seat 3 by \d/)
      await choose(ben, 3, 'taken')
      await shows(ben, 'output', 'That seat is taken')
      await assertRejected(
        ben,
        ['constructor', '__proto__', '3', 3, 0, 13, 1.5, null].flatMap((seat) => [
          ['hold', seat],
          ['book', seat, 'ben@example.com'],
        ]),
      )
      await assertRejected(
        anna,
        ['', ['a@b'], 'a@b\nc', `a@${'b'.repeat(200)}`].map((email) => ['book', 3, email]),
      )

      await confirm(anna, 3, '<b>anna</b>@example.com')
      await assertRejected(anna, [['book', 3, 'again@example.com']])
      const { outcomes, seats } = await callDirectly(ben, [
        ...[7, 8, 9, 10, 11].map((seat) => ['hold', seat]),
        ['expire', 3],
      ])
      assert.deepEqual(outcomes, ['accepted', 'accepted', 'accepted', 'accepted', 'rejected', 'failed'])
      assert.deepEqual([seats[2], await textOf(ben, 'pre')], [{ seat: 3, status: 'taken' }, ''])

      await ben.goto(`${url}/?show=Macbeth`)
      await choose(ben, 3, 'free')
      await shows(ben, 'output', 'not on sale')
      await ben.goto(url)
    },
    async expire() {
      await choose(anna, 5, 'free')
      // A slow page may skip the short hold, so the devtools prove that it began and ended.
      const devtools = await browser.newPage({ type: 'window' })
      await devtools.goto((await terminals.prints('dev', /devtools: (http:\S+)\n/))[1])
      await shows(devtools, 'body', /timer expire\s+tickets/)
      await devtools.close()
      await Promise.all(windows.map((page) => sees(page, 5, 'free')))
    },
    async reload() {
      await Promise.all(windows.map((page) => page.reload()))
      await holdAndBook(anna, 3, 'anna@example.com')
    },
    failover: () => holdAndBook(ben, 4, 'ben@example.com'),
    async upgrade() {
      await holdAndBook(ben, 18, 'ben@example.com')
      await Promise.all([sees(anna, 3, 'mailed'), sees(ben, 4, 'mailed')])
      assert.deepEqual(errors, [])
    },
  }
}

test('two guests book seats through every step of the tutorial', { timeout: 3 * WAIT.timeout }, async (t) => {
  const page = fs.readFileSync(PAGE, 'utf8')
  const ports = await freePortsFor(page)
  const terminals = new Terminals()
  t.after(() => terminals.close())
  // Detached processes would outlive an interrupted test.
  process.once('exit', () => terminals.close())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(1))

  const inBrowser = await browserSteps(t, terminals, `http://127.0.0.1:${ports[3001]}`)
  const steps = Array.from(page.replace(PORT, (port) => ports[port]).matchAll(STEP), ({ groups }) => groups)
  assert.deepEqual(
    steps.flatMap(({ clicks }) => clicks ?? []),
    Object.keys(inBrowser),
  )
  for (const { verb, file, language, text, stop, clicks } of steps) {
    if (file) terminals.save(file, text, verb.startsWith('Append') ? 'a' : 'w')
    else if (stop) await Promise.all(stop.split(' ').map((name) => terminals.stop(name)))
    else if (clicks) await inBrowser[clicks]()
    else if (language === 'diff') await terminals.edit(text)
    else if (language === 'text') await terminals.prompt(text)
    else if (language === 'sh')
      await Promise.all(
        text
          .trimEnd()
          .split('\n')
          .map((line) => terminals.start(line)),
      )
    else {
      assert.equal(language, 'console', `this block is not a step:\n${text}`)
      for (const line of text.trimEnd().split('\n')) {
        const [, command] = /^\$ (.+)/.exec(line) ?? assert.fail(`not a command: ${line}`)
        await (REPEATABLE.test(command)
          ? eventually(command, () => terminals.run(command), WAIT)
          : terminals.run(command))
      }
    }
  }
  assert.deepEqual([...terminals.servers.keys()], [], 'the page leaves servers running')
})
