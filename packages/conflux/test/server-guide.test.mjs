// Runs the manual's examples of server functions, signals and unit tests.
import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import http from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const BOOKING = blockOf(manualPage('guide/users.md'), 'js')

test('a repeated payment counts once, and 40 translations arrive', async (t) => {
  const page = manualPage('guide/server.md')
  const programs = new Programs(t, {
    'app.js': blockOf(page, 'js'),
    'server.js': blockOf(page, 'js', 1) + blockOf(page, 'js', 2),
  })
  const port = await programs.listen(
    http.createServer(async (request, response) => response.end((await text(request)).toUpperCase())),
  )
  const command = blockOf(page, 'sh').trim().replace(':3000', ':0').split(' ').slice(2)
  const { users } = await programs.serving(command, {
    ...BY_NODE,
    TRANSLATOR: `http://127.0.0.1:${port}`,
    WEBHOOK_SECRET: 'secret',
  })
  const client = programs.connect(users)
  await assert.rejects(client.perform('translate', ['hello']), /buy credits/)
  async function pay(id, secret = 'secret') {
    const body = JSON.stringify({ id, user: client.caller })
    return (
      await fetch(`${users}/api/paid`, {
        method: 'POST',
        body,
        headers: { signature: createHmac('sha256', secret).update(body).digest('hex') },
      })
    ).status
  }
  assert.equal(await pay(0, 'wrong'), 400)
  for (const id of [1, 1, 2, 3, 4]) assert.equal(await pay(id), 204)
  await Promise.all(Array.from({ length: 40 }, () => client.perform('translate', ['hello'])))
  await programs.until(async () => (await (await client.fetch('/api/translation.txt')).text()) === 'HELLO')
  assert.equal((await client.query('mine')).credits, 0)
  assert.equal((await fetch(`${users}/api/translation.txt`)).status, 401)
  assert.equal((await client.fetch('/api/other')).status, 404)
})

test('a user with a seat sees where a page looks', async (t) => {
  const page = manualPage('guide/signals.md')
  const programs = new Programs(t, { 'app.js': BOOKING + blockOf(page, 'js') })
  const client = programs.connect((await programs.node(['--guests'])).users)
  await client.perform('book', [12])
  const printed = []
  // oxlint-disable-next-line no-new-func
  new Function('client', 'console', blockOf(page, 'js', 1).replace('5000', '60_000'))(client, {
    log: (list) => printed.push(...list),
  })
  await programs.until(() => printed.some(({ caller, value }) => caller === client.caller && value === 14))
})

test('the unit test of the guide passes', async (t) => {
  const files = {
    'app.js': blockOf(manualPage('guide/scripts.md').split('## Acting at a time\n')[1], 'js'),
    'app.test.js': blockOf(manualPage('guide/testing.md'), 'js'),
    'package.json': '{"type":"module"}',
  }
  const programs = new Programs(t, files)
  programs.link('conflux')
  const child = programs.start(['app.test.js'], {
    program: process.execPath,
    env: { NODE_TEST_CONTEXT: undefined },
  })
  assert.equal(await child.ended, 0, child.log)
  assert.match(child.log, /pass 1/)
})
