// The option `offline` against a model of a device with several tabs, its storage and a cluster with receipts.
// `USERS_SEEDS=100..200` selects other seeds.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'conflux/users'
import { offline } from 'conflux/users/offline'
import { run } from './users-model/device.mjs'
import { withBug } from './users-model/planted.mjs'

const [FROM, TO] = (process.env.USERS_SEEDS ?? '0..40').split('..').map(Number)

const WANTED = [
  'stored value',
  'outcome done',
  'outcome rejected',
  'outcome unknown',
  'enqueue storage',
  'enqueue unauthorized',
  'frozen before a write',
  'frozen after a write',
  'crashed before a write',
  'crashed within a write',
  'crashed after a write',
  'displacement',
  'cluster restore',
  'lost storage',
  'old storage',
  'sign-in before a token',
  'sign-in before a message',
  'sign-in before the storage',
  'no token while offline',
]

test('generated days of a device keep every promise', async () => {
  const seen = new Map()
  for (let seed = FROM; seed < TO; seed++) {
    const broken = await run({ connect, offline }, seed, seen)
    if (broken !== null) assert.fail(`seed ${seed}: ${broken}`)
  }
  const missing = WANTED.filter((what) => !seen.has(what))
  if (TO - FROM >= 40) assert.deepEqual(missing, [])
})

test('generated days with holds and overloads keep every promise', async () => {
  const seen = new Map()
  for (let seed = FROM; seed < TO; seed++) {
    const broken = await run({ connect, offline }, seed, seen, { hasObstacles: true })
    if (broken !== null) assert.fail(`seed ${seed}: ${broken}`)
  }
  if (TO - FROM >= 40) assert.ok(seen.has('obstacle held') && seen.has('obstacle overloaded'))
})

test('a tab with slow storage does not predict a call that another tab has sent after its check', async () => {
  assert.equal(await run({ connect, offline }, 201), null)
})

test('the many calls of a frozen tab wait for its check only once', async () => {
  assert.equal(await run({ connect, offline }, 1009), null)
})

/** Each has a file, a text in it, its replacement, and the broken promise that the model must report. */
const BUGS = {
  'a number comes from memory': [
    'offline/outbox.js',
    'added.number = add(record, added)',
    'record.next = this.record ? this.record.next++ : 1; added.number = add(record, added)',
    /one number|false outcome/,
  ],
  'the time of a call is renewed': [
    'offline/sender.js',
    'call.since ??= freshTime',
    'call.since = freshTime ?? call.since',
    /time of call \d+ has changed/,
  ],
  'a call gets its time when it is created': [
    'offline/record.js',
    'push({ number, tag, body, isHeld })',
    "push({ number, tag, body, since: '1-0' })",
    /before it could leave/,
  ],
  'a call is sent before its time is stored': [
    'offline/sender.js',
    'for (const call of calls) {',
    'for (const call of calls) { call.since = this.#connection.freshTime',
    /before its time was stored/,
  ],
  'the last outcome wins': ['offline/record.js', ' || !isWaiting(call)) return', ') return', /has changed/],
  'a failed call is not reported': ['offline/account.js', 'errors.push(error)', '{}', /not reported/],
  'all users share one outbox': [
    'offline/account.js',
    'outbox:${JSON.stringify(name)}',
    'outbox:"anna"',
    /another user|ran as|shows the value|was lost|is bound to/,
  ],
  "another user's token may use the outbox": [
    'offline/device.js',
    'const account = this.#account\n    if (account === null || account.mismatch !== null) return null',
    'const account = this.#account\n    if (account !== null) return account',
    /another user|shows the value/,
  ],
  'a token serves the outbox of the next user': [
    'offline/device.js',
    'this.#account === tokenAccount ? this.#account : null',
    'this.#account',
    /is bound to|ran as/,
  ],
  'a missing token is believed without a network': [
    'users/session.js',
    'this.device?.isSignedIn',
    'false',
    /is refused/,
  ],
  'the outbox waits for a lost number': [
    'offline/sender.js',
    'this.#sendOnce(call, calls[0].number)',
    'this.#sendOnce(call, Math.max(1, call.number - 15))',
    /still waits/,
  ],
  'a value is stored without its number': [
    'offline/values.js',
    '{ owner, ...known }',
    '{ owner, ...known, last: 0 }',
    /shows twice/,
  ],
  'done calls are deleted at once': ['offline/record.js', 'DONE_MAX = 200', 'DONE_MAX = 0', /is missing/],
  'a restored cluster must have all done calls': [
    'offline/sender.js',
    'this.#included = highest(outbox.record, isDone)',
    'this.#included = 0; this.#sent.add(highest(outbox.record, isDone))',
    /keeps showing/,
  ],
  "another tab's done call is not repeated": [
    'offline/sender.js',
    'done.number > this.last',
    'false',
    /keeps showing/,
  ],
  'an old copy of the storage is trusted': [
    'offline/sender.js',
    'catchUp(record, this.#decided)',
    '',
    /false outcome/,
  ],
}

for (const [name, [file, text, replacement, promise]] of Object.entries(BUGS)) {
  test(`the model finds a planted bug: ${name}`, async (t) => {
    const planted = await withBug(t, file, text, replacement)
    for (let seed = 0; seed < 200; seed++) if (promise.test((await run(planted, seed)) ?? '')) return
    assert.fail('no seed shows the bug')
  })
}
