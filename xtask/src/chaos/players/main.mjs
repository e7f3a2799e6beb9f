// Plays an application for `cargo xtask chaos`: grows its collections and drains them, again and again, until SIGTERM.
//
// The module with the application's name exports:
//   sizeMax             the application's own limit, if it has one
//   method              a method that `grow` calls
//   sizeOf(state)       the size of the collection
//   grow(count, state)  adds up to `count` items
//   check(state)        checks a state against the outcomes of all calls
//   atPeak(state)       optional: more play and checks, while the collection is large
//   drain(state)        takes a step towards an empty collection
//   drained(state)      checks the empty state, and prepares the next growth
//   healed()            optional: checks that need a cluster without faults, while the collection is not empty
//   ended()             optional: the last checks, which may purge the history
import { ask, read, request, roomsAt, settings, until } from './cluster.mjs'
import { count, counts, expectEqual, fail, report, shown } from './report.mjs'

/** The state is checked after at most this many new items. */
const STEP_MAX = 500

let isEnding = false
process.on('SIGTERM', () => {
  isEnding = true
})
process.on('uncaughtException', (error) => fail(`the players failed: ${error.stack}`))

const application = await import(`./${settings.application}.mjs`)

/** Returns the state in which the collection has reached `size`, or a smaller one if `stops`. @param {number} size @param {() => boolean} stops */
async function grow(size, stops) {
  let peak = await read()
  await until(`the collection has ${size} items`, async () => {
    await application.grow(Math.min(STEP_MAX, Math.max(0, size - application.sizeOf(peak.state))), peak.state)
    peak = await read()
    application.check(peak.state)
    return application.sizeOf(peak.state) >= size || stops() || application.sizeOf(peak.state)
  })
  return peak
}

async function drain() {
  await until('the collection is empty', async () => {
    const { state } = await read()
    if (application.sizeOf(state) === 0) await application.drained(state)
    else await application.drain(state)
    return application.sizeOf(state) === 0 || application.sizeOf(state)
  })
}

/**
 * Checks that each node has the same state at an index, which it may have to rebuild from its history. Returns the number of nodes
 * that answered: a node may be down, or a restore may have begun a new history.
 *
 * @param {{ index: number, state: any }} past
 */
async function compare({ index, state }) {
  const replies = await Promise.all(
    settings.operators.map(async (node) => {
      if (!settings.sleeps) return request(node, `/state?index=${index}`)
      const rooms = await roomsAt(node, index, Object.keys(state))
      return { status: rooms ? 200 : 404, body: { state: rooms } }
    }),
  )
  for (const [nth, { status, body }] of replies.entries()) {
    if (![0, 200, 404, 503].includes(status))
      fail(`node ${nth + 1} answered ${status} for its state at ${index}: ${shown(body)}`)
    if (status !== 200) continue
    expectEqual(`the state of node ${nth + 1} at index ${index}`, body.state, state)
    count('past states compared')
  }
  return replies.filter(({ status }) => status === 200).length
}

const size = Math.min(settings.size, application.sizeMax ?? Infinity)
// oxlint-disable-next-line no-unmodified-loop-condition
while (!isEnding) {
  const peak = await grow(size, () => isEnding)
  await application.atPeak?.(peak.state)
  if (application.sizeOf(peak.state) >= size) report({ phase: 'grown', size: application.sizeOf(peak.state) })
  await compare(peak)
  await drain()
  report({ phase: 'drained', size: 0 })
}

// The faults are over, so all nodes must answer.
const { index: before } = await read()
const last = await grow(2, () => false)
await application.healed?.()
await drain()
await until(
  'all nodes have a past state in their history',
  async () => (await compare(last)) === settings.operators.length,
)
const { body: log } = await ask(`/inspect/log?method=${application.method}&limit=1`)
if (!(log.calls?.[0]?.index >= before) || log.calls[0].args === null)
  fail(`the audit log lacks the last ${application.method}: ${shown(log)}`)
if (settings.sleeps && !counts['reads while rooms slept'])
  fail('no room has slept: pass a smaller --rooms-awake')
await application.ended?.()
report({ counts })
// A closing socket would wait for its node.
process.exit()
