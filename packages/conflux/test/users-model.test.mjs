// The users' client against a model of a phone, its network, a sign-in provider and a cluster.
// `USERS_SEEDS=100..200` selects other seeds.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'conflux/users'
import { run } from './users-model/page.mjs'
import { withBug } from './users-model/planted.mjs'

const [FROM, TO] = (process.env.USERS_SEEDS ?? '0..40').split('..').map(Number)

const WANTED = [
  'status loading',
  'status ready',
  'status offline',
  'status refused',
  'outcome done',
  'outcome unknown',
  'outcome never_proposed',
  'outcome unauthorized',
  'refusal passed',
  'other user',
  'query answered',
  'query unauthorized',
  'signal sent',
  'view over the limit',
]

test('generated days of a page keep every promise', async () => {
  const seen = new Map()
  for (let seed = FROM; seed < TO; seed++) {
    const broken = await run(connect, seed, seen)
    if (broken !== null) assert.fail(`seed ${seed}: ${broken}`)
  }
  if (TO - FROM >= 50)
    assert.deepEqual(
      WANTED.filter((what) => !seen.has(what)),
      [],
    )
})

test('a change of the user that arrives during a sleep hides the views', async () => {
  assert.equal(await run(connect, 86_000_809), null)
})

test('a call does not pass to a third user while the token function hangs', async () => {
  assert.equal(await run(connect, 476_612_073), null)
})

/** Each has a file, a text in it, its replacement, and the broken promise that the model must report. */
const BUGS = {
  'a queued call passes to the next token': [
    'users/session.js',
    'this.#endCalls((call) => !mayOwn(call.user, token))',
    '',
    /ran as another user/,
  ],
  'an opaque token counts as the same user': [
    'users/identity.js',
    "'unknown' && user.caller !== null",
    "'unknown'",
    /ran as another user/,
  ],
  'views stay until the next welcome': [
    'users/session.js',
    '  #hide() {',
    '  #hide() { if (!this.#connection.link?.socket) return',
    /previous user/,
  ],
  'a call does not wait for the token function': [
    'users/calls.js',
    'call.isHeld || !this.#check.hasPassed(call.ticket)',
    'call.isHeld',
    /call \d+ ran as the previous user/,
  ],
  'a call joins a check that has begun before it': [
    'users/user-check.js',
    'const ticket = this.#identity.asks + 1',
    'const ticket = this.#running?.ticket || this.#identity.asks + 1',
    /as the previous user/,
  ],
  'a signal does not wait for the token function': [
    'users/signals.js',
    'this.#check.ticket()',
    '0',
    /signal was sent as the previous user/,
  ],
  'a query does not wait for the token function': [
    'users.js',
    'session.check.ticket()',
    '0',
    /query has returned the value of the previous user/,
  ],
  'an idle page does not check its user': [
    'users/user-check.js',
    'this.#identity.answersAtOnce || this.#owner.isWatched()',
    'false',
    /still live/,
  ],
  'a missing token means a guest': [
    'users/identity.js',
    'token === null && !this.user.mayBeGuest',
    'false',
    /became a guest/,
  ],
  'a refusal is final': [
    'users/session.js',
    'else if (identity.canChange)',
    "else if (this.status !== 'refused')",
    /did not recover/,
  ],
  'a sleep is not noticed': [
    'connection.js',
    'this.#silence() > SILENCE_MS ?',
    'false ?',
    /ready view is \d+ ms old/,
  ],
  'a call is sent after a sleep': [
    'connection.js',
    'this.#silence() > OVERDUE_MS',
    'false',
    /time from before a sleep/,
  ],
}

for (const [name, [file, text, replacement, promise]] of Object.entries(BUGS)) {
  test(`the model finds a planted bug: ${name}`, async (t) => {
    const { connect: planted } = await withBug(t, file, text, replacement)
    for (let seed = 0; seed < 200; seed++) if (promise.test((await run(planted, seed)) ?? '')) return
    assert.fail('no seed shows the bug')
  })
}
