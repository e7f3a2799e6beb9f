// Browser stores as clients of `cargo xtask chaos`. They keep the first edition of the ledger, as an open page keeps its bundle.
// Each line of the output is JSON for `stores.rs`. SIGTERM ends the run.
import { setTimeout as sleep } from 'node:timers/promises'
import * as ledger from './ledger.js'
import { connect } from './store.js'

/** One in this many shown states is reported in full. */
const SAMPLE = 20

const [callers, addresses, [onSocket]] = process.argv.slice(2).map((list) => list.split(','))
const ending = new AbortController()
process.on('SIGTERM', () => ending.abort())

/** @param {object} line */
const report = (line) => console.log(JSON.stringify(line))

/** A predicted entry ends with `@?`, so it differs from the committed one. */
const methods = {
  append: (/** @type {unknown} */ _, /** @type {number} */ caller, /** @type {number} */ number) => ({
    type: 'APPEND',
    tag: `${caller}.${number}`,
    seen: '?',
  }),
}

/** @param {number} caller */
async function run(caller) {
  // One store gives up early, so that some of its calls end as unknown.
  const timeout = caller % 2 === 0 ? 10_000 : 400
  const turn = caller % addresses.length
  const usesSocket = caller === Number(onSocket)
  let socketUpdates = 0
  class CountingSocket extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url)
      this.addEventListener('message', ({ data }) => {
        if (typeof data !== 'string' || JSON.parse(data).type === 'update') socketUpdates += 1
      })
    }
  }

  /** @returns {Promise<ReturnType<typeof connect>>} */
  async function start() {
    const options = {
      ...ledger,
      methods,
      timeout,
      WebSocket: usesSocket ? CountingSocket : null,
      onError() {},
    }
    const started = connect([...addresses.slice(turn), ...addresses.slice(0, turn)], options)
    await started.ready()
    if (!usesSocket || socketUpdates > 0 || ending.signal.aborted) return started
    // A store that starts during an outage changes to HTTP for good.
    await started.close()
    return start()
  }

  const store = await start()
  let shownCount = 0
  let lastIndex = 0
  let lastEdition = 0
  let number = 0
  const broken = (/** @type {string} */ what) => report({ broken: `store ${caller} ${what}` })

  store.subscribe(() => {
    const { dropped, entries, edition } = store.getState()
    const committed = entries.filter((/** @type {string} */ entry) => !entry.endsWith('@?'))
    const index = dropped + committed.length
    const own = entries.filter((/** @type {string} */ entry) => entry.startsWith(`${caller}.`))
    const numbers = own.map((/** @type {string} */ entry) => Number(/\.(\d+)@/.exec(entry)?.[1]))
    if (index < lastIndex) broken(`went back from index ${lastIndex} to ${index}`)
    if (!ledger.invariant({ dropped, entries: entries.slice(0, committed.length) }))
      broken(`shows entries out of place: ${entries.slice(-8)}`)
    if (numbers.some((/** @type {number} */ one, /** @type {number} */ i) => one <= numbers[i - 1]))
      broken(`shows a call twice or out of order: ${own.slice(-8)}`)
    lastIndex = index
    // The first edition's reducer drops `edition`, so only a prediction may lack it.
    if (committed.length === entries.length) {
      if ((edition ?? 0) < lastEdition) broken(`shows edition ${edition} after ${lastEdition}`)
      lastEdition = edition ?? 0
    }
    if ((shownCount += 1) % SAMPLE === 0) report({ index, state: { dropped, entries: committed } })
  })

  async function perform() {
    const own = (number += 1)
    try {
      const action = await store.perform('append', [caller, own, 0])
      if (lastIndex <= action.seen) broken(`resolved call ${own} before it showed index ${action.seen + 1}`)
      report({ caller, number: own, action })
      return true
    } catch (error) {
      report({ caller, number: own, code: /** @type {{ code?: string }} */ (error).code ?? String(error) })
      return false
    }
  }

  // As a user types: calls do not wait for each other.
  const open = new Set()
  while (!ending.signal.aborted) {
    const call = perform().then(() => open.delete(call))
    open.add(call)
    await (open.size < 8 ? sleep(Math.random() * 60) : Promise.race(open))
  }
  await Promise.all(open)
  // After a success, no earlier call can still take effect.
  while (!(await perform()));
  const { dropped, entries, edition = 0 } = store.getState()
  report({ index: dropped + entries.length, state: { dropped, entries }, edition, socketUpdates })
  await store.close()
}

await Promise.all(callers.map((caller) => run(Number(caller))))
