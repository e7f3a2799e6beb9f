// Users' pages as clients of `cargo xtask chaos`. Each line of the output is JSON for `users.rs`. SIGTERM ends the run.
import { createHmac } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { userOf } from './ledger.js'
import { Links } from './user-links.mjs'
import { connect } from './users.js'

/** One in this many shown tails is reported in full. */
const SAMPLE = 20

/** As in `record.rs`. */
const NEW_PAGE = 1000

const [issuer, audience, keyFile, pages, ports] = process.argv.slice(2)
const key = readFileSync(keyFile, 'utf8').trim()
const ending = new AbortController()
process.on('SIGTERM', () => ending.abort())

/** Sleeps for a random time, or until the run ends. @param {number} min @param {number} max */
const pause = (min, max) =>
  sleep(min + Math.random() * (max - min), undefined, { signal: ending.signal }).catch(() => {})

/** Returns a token that may expire while its page sleeps. @param {string} user */
function tokenOf(user) {
  const seconds = ending.signal.aborted ? 60 : 1 + Math.random() * 2
  const parts = [
    { alg: 'HS256', typ: 'JWT' },
    { iss: issuer, aud: audience, sub: user, exp: Date.now() / 1000 + seconds },
  ]
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  return `${signed}.${createHmac('sha256', key).update(signed).digest('base64url')}`
}

/** @param {number} page */
async function run(page) {
  const report = (/** @type {object} */ line) => console.log(JSON.stringify({ page, ...line }))

  class CountingSocket extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url)
      let welcomes = 0
      this.addEventListener('message', ({ data }) => {
        const { type, code } = typeof data === 'string' ? JSON.parse(data) : {}
        if (type === 'welcome' && (welcomes += 1) > 1) report({ event: 'renewals' })
        if (code === 'expired') report({ event: 'expiries' })
      })
    }
  }

  const links = new Links()
  const addresses = await Promise.all(ports.split(',').map((port) => links.open(Number(port))))
  const turn = page % addresses.length
  const client = connect([...addresses.slice(turn), ...addresses.slice(0, turn)], {
    WebSocket: CountingSocket,
    token: () => tokenOf(userOf(page)),
    // One page gives up early, so that some of its calls end as unknown.
    timeout: page % 3 === 0 ? 400 : 30_000,
    onError: (/** @type {any} */ error) =>
      ['unreachable', 'unauthorized'].includes(error.code) ||
      report({ broken: `the client reported ${error}` }),
  })
  // Two tokens in a row can expire while a paused node has not read them. The node then refuses the user, and the client starts as a new page,
  // whose calls are not ordered after the earlier ones. They get another caller in their tags.
  let caller = page
  client.subscribe(() => {
    if (client.status() !== 'refused') return
    report({ event: 'refusals' })
    caller += NEW_PAGE
    queueMicrotask(client.reconnect)
  })
  // The client may be in a long pause between attempts when the cluster has healed.
  ending.signal.addEventListener('abort', () => client.status() === 'ready' || client.reconnect())

  const tail = client.view('tail')
  const mine = client.view('mine')
  /** Returns the index of the state that each view shows. */
  const indexes = () => [
    tail.get() ? tail.get().dropped + tail.get().entries.length : 0,
    mine.get()?.place ?? 0,
  ]
  let shownCount = 0
  let lastShown = ''
  let number = 0

  function onChange() {
    const error = tail.error() ?? mine.error()
    if (error && error.code !== 'unauthorized') report({ broken: `a view has the error ${error}` })
    if (tail.get() === undefined || mine.get() === undefined) return
    if (mine.get().caller !== client.caller)
      report({ broken: `${client.caller} got the view of ${mine.get().caller}` })
    const shown = indexes()
    if (String(shown) === lastShown) return
    lastShown = String(shown)
    report({ shown })
    if ((shownCount += 1) % SAMPLE === 0) report({ index: shown[0], state: tail.get() })
  }
  tail.subscribe(onChange)
  mine.subscribe(onChange)

  /** @param {string} method @param {{ timeout?: number }} [options] */
  async function perform(method, options) {
    const call = { caller, number: (number += 1) }
    const outcome = await client.perform(method, [call.caller, call.number], options).then(
      () => 'done',
      (error) => error.code ?? String(error),
    )
    report({ ...call, method, outcome, index: Math.min(...indexes()) })
    return outcome
  }

  const open = new Set()
  async function disturb() {
    for (let nth = page; ;) {
      await pause(500, 2000)
      if (ending.signal.aborted) return
      if (client.status() !== 'ready') continue
      const event = ['moves', 'sleeps', 'slowdowns'][nth % 3]
      await (event === 'moves'
        ? links.cut()
        : links[event === 'sleeps' ? 'stopReading' : 'slowDown'](pause(200, 2500)))
      // A short run must have each kind while calls are open.
      if (open.size === 0) continue
      report({ event })
      nth += 1
    }
  }
  const disturbed = disturb()

  // More calls may be open than the 16 that a socket carries.
  while (!ending.signal.aborted) {
    const call = perform(number % 20 === 0 ? 'grant' : 'post').then(() => open.delete(call))
    open.add(call)
    await (open.size < 20 ? pause(0, 100) : Promise.race(open))
  }
  await Promise.all([...open, disturbed])
  // After a success, no earlier call can still take effect.
  while (
    ['rejected', 'unknown', 'never_proposed', 'unauthorized'].includes(
      await perform('post', { timeout: 30_000 }),
    )
  );
  client.close()
}

await Promise.all(pages.split(',').map((page) => run(Number(page))))
// A closing socket would wait for a node that is down.
process.exit()
