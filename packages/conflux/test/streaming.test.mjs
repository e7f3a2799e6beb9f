// Runs the guide's recipe for a model's reply in a cluster, with the package `ai` and its mock model.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Programs, blockOf, manualPage } from './programs.mjs'
import { startLink, startTrio } from './trio.mjs'

const GUIDE = manualPage('guide/streaming.md')

/** The question has the number of tokens, and the pause between two. Each token names its attempt's process, and has four characters. */
const MODEL = `import { setTimeout as sleep } from 'node:timers/promises'
import { MockLanguageModelV3 } from 'ai/test'
const letter = String.fromCharCode(65 + (process.pid % 26))
export const model = new MockLanguageModelV3({
  async doStream({ prompt, abortSignal }) {
    const [count, pause, mode] = prompt[0].content[0].text.split(' ')
    console.log('the model begins')
    abortSignal.addEventListener('abort', () => console.log('the model is aborted'))
    async function* chunks() {
      yield { type: 'text-start', id: '1' }
      for (let nth = 0; nth < Number(count); nth++) {
        if (nth % 10 === 0) await sleep(10 * Number(pause))
        if (abortSignal.aborted) return
        if (nth === 20 && mode === 'cut') return
        if (nth === 20 && mode === 'broken') yield { type: 'error', error: new Error('overloaded') }
        yield { type: 'text-delta', id: '1', delta: letter + String(nth % 100).padStart(2, '0') + ' ' }
      }
      yield { type: 'text-end', id: '1' }
      yield { type: 'finish', finishReason: { unified: 'stop' }, usage: { inputTokens: {}, outputTokens: {} } }
    }
    return { stream: ReadableStream.from(chunks()) }
  },
})`

/** This function ignores `signal`, and its own end. */
const STUBBORN = `export const effects = {
  async reply(_, { progress, attempt }) {
    console.log('attempt %d begins', attempt)
    for (let nth = 0; nth < 300; nth++) {
      progress(String(attempt))
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
    console.log('attempt %d has ended', attempt)
  },
}`

async function cluster(t, server = blockOf(GUIDE, 'js', 1)) {
  const programs = new Programs(t, {
    'app.js': blockOf(GUIDE, 'js'),
    'server.js': server,
    'model.js': MODEL,
    'package.json': '{"type":"module"}',
  })
  programs.link('ai')
  return { programs, ...(await startTrio(programs, { flags: ['--server', 'server.js'] })) }
}

async function ask(programs, client, question) {
  const id = await client.perform('ask', [question])
  const view = client.view('reply', [id])
  await view.ready()
  const text = () => view.get()?.parts.join('') ?? ''
  const ended = () => programs.until(() => view.get()?.status !== 'writing' && view.get())
  return { id, text, ended }
}

const expectedText = (letter, count) =>
  Array.from({ length: count }, (_, nth) => `${letter}${String(nth % 100).padStart(2, '0')} `).join('')

const timesIn = (log, line) => log.split(line).length - 1

test('a reply costs a viewer bytes in proportion to its length, stops when it is cancelled, and reports an error', async (t) => {
  const { programs, nodes } = await cluster(t)
  const link = await startLink(programs, nodes[0].usersPort)
  const client = programs.connect(link.url)
  const long = await ask(programs, client, '2750 2')
  assert.equal((await long.ended()).status, 'done')
  assert.equal(long.text(), expectedText(long.text()[0], 2750))
  const { parts } = await long.ended()
  // The number of updates depends on the machine, so this counts what 550 of them would cost: a reply of 55 seconds.
  const overhead = (link.received - 11_000) / parts.length
  t.diagnostic(`${link.received} bytes for ${parts.length} updates`)
  assert.ok(11_000 + 550 * overhead <= 100_000, `${link.received} bytes for ${parts.length} updates`)

  const cancelled = await ask(programs, client, '100000 5')
  await programs.until(() => cancelled.text().length > 0)
  await client.perform('stop', [cancelled.id])
  const text = cancelled.text()
  await programs.until(() => programs.log.includes('the model is aborted'))
  assert.deepEqual([(await cancelled.ended()).status, cancelled.text()], ['stopped', text])

  const before = timesIn(programs.log, 'the model begins')
  const broken = [await ask(programs, client, '50 1 broken'), await ask(programs, client, '50 1 cut')]
  for (const { ended } of broken) assert.equal((await ended()).status, 'failed')
  assert.ok(timesIn(programs.log, 'the model begins') - before <= 6)
})

test("a reply that the package's own timeout has cut short has failed", async (t) => {
  const { programs, urls } = await cluster(
    t,
    blockOf(GUIDE, 'js', 1).replace('streamText({', 'streamText({ timeout: 300,'),
  )
  const { ended } = await ask(programs, programs.connect(urls), '100000 5')
  assert.equal((await ended()).status, 'failed')
})

test('a reply is exact after a killed leader, and the limit holds under all leaders', async (t) => {
  const { programs, nodes, urls, leader, start, ready } = await cluster(t)
  const client = programs.connect(urls)
  async function killLeader() {
    const node = await leader()
    await node.child.stop()
    await leader(nodes.filter((other) => other !== node))
    start(node)
    await ready()
  }
  const reply = await ask(programs, client, '600 10')
  await programs.until(() => reply.text().length > 40)
  await killLeader()
  assert.equal((await reply.ended()).status, 'done')
  assert.equal(reply.text(), expectedText(reply.text()[0], 600))

  const before = timesIn(programs.log, 'the model begins')
  let hasEnded = false
  const endless = await ask(programs, client, '100000 10')
  const ended = endless.ended().finally(() => (hasEnded = true))
  for (let attempt = 1; attempt <= 3; attempt++) {
    await programs.until(() => hasEnded || timesIn(programs.log, 'the model begins') - before >= attempt)
    if (!hasEnded) await killLeader()
  }
  assert.equal((await ended).status, 'failed')
  assert.ok(timesIn(programs.log, 'the model begins') - before <= 3)
})

test('the attempt of a frozen leader adds nothing after it wakes up', async (t) => {
  const { programs, nodes, leader } = await cluster(t, STUBBORN)
  const frozen = await leader()
  const client = programs.connect(nodes.filter((node) => node !== frozen).map(({ users }) => users))
  const reply = await ask(programs, client, 'any')
  await programs.until(() => reply.text().length > 5)
  frozen.child.kill('SIGSTOP')
  await programs.until(() => /^[23]/.test(reply.text()))
  frozen.child.kill('SIGCONT')
  await programs.until(() => programs.log.includes('attempt 1 has ended'))
  assert.equal((await reply.ended()).status, 'done')
  assert.match(reply.text(), /^(?:2{300}|3{300})$/)
})
