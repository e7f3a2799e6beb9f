// Work that a server function causes for a user has a payer, also in a container without rooms.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { BY_NODE, Programs } from './programs.mjs'

const FILES = {
  'app.js': `
    export const initialState = 0
    export const methods = { add: () => 1, spin() { for (;;); }, refuse({ reject }) { for (let step = 0; step < 100_000; step++); reject('No') } }
    export const views = { spin() { for (;;); } }
    export const reduce = (state, action) => state + action`,
  'server.js': `
    export const routes = { '/api/': {} }
    export async function fetch(request, { as, asOperator }) {
      const { user, name, by, requestId } = Object.fromEntries(new URL(request.url).searchParams)
      // Limits apply only while somebody else calls, too.
      await asOperator.perform('add')
      const result = name === 'query' ? asOperator.as(user).query('spin') : (by ? asOperator.as(user) : as(user)).perform(name, [], requestId && { requestId })
      return new Response(await result.then(() => 'done', (error) => [error.code, error.reason, error.message].join()))
    }`,
}

async function serve(t) {
  const programs = new Programs(t, FILES)
  const node = await programs.node(['--guests', '--server', 'server.js'], BY_NODE)
  const { users } = node
  const ask = async (user, name, more) =>
    (await fetch(new URL(`/api/call?${new URLSearchParams({ user, name, ...more })}`, users))).text()
  await programs.until(async () => (await ask('anna', 'add')) === 'done')
  return { programs, ask, users, node }
}

test('a method that keeps failing slowly pauses for its caller, and for all guests of the address', async (t) => {
  const { programs, ask, users } = await serve(t)
  let guests = 0
  await programs.until(async () =>
    /^failed,limit,.*try again in \d+ s/.test(await ask(`guest:${guests++}`, 'spin')),
  )
  assert.match(await ask('guest:0', 'spin', { requestId: 'once' }), /^never_proposed/)
  const page = programs.connect(users)
  await assert.rejects(page.perform('spin'), { code: 'failed', reason: 'limit' })
  await page.perform('add')
  assert.match(await ask('anna', 'spin'), /was stopped/)
  await programs.until(() => programs.log.includes('for the limit `rejections`'))
})

test('a stalled machine pauses no method', async (t) => {
  const { ask, node } = await serve(t)
  const stalls = new AbortController()
  const stalling = (async () => {
    while (!stalls.signal.aborted) {
      node.kill('SIGSTOP')
      await sleep(120)
      node.kill('SIGCONT')
      await sleep(4)
    }
  })()
  try {
    // On a busy machine, the stalls may also make a call miss its deadline.
    for (let call = 0; call < 5; call++) assert.doesNotMatch(await ask('anna', 'refuse'), /^failed,limit/)
  } finally {
    stalls.abort()
    await stalling
  }
  assert.match(await ask('anna', 'refuse'), /^rejected/)
})

test('a user pays for the calls and queries that the operator makes as that user', async (t) => {
  const { programs, ask } = await serve(t)
  await programs.until(async () => (await ask('anna', 'query')) && programs.log.includes('user_views'))
  await programs.until(
    async () =>
      (await ask('anna', 'spin', { by: 'operator' })) && programs.log.includes('for the limit `address`'),
  )
})
