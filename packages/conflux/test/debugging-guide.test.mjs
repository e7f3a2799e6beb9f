// Follows docs/guide/debugging.md, with Chromium and with a debugger that speaks the protocol of Node's inspector.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { launchBrowser } from './devtools.mjs'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const GUIDE = manualPage('guide/debugging.md')
const APP = blockOf(GUIDE, 'js')

const PAGE = `<script type="module">
  import { connect } from '/users.js'
  window.client = connect(location.origin)
  const total = client.view('total')
  total.subscribe(() => (document.title = total.get()))
</script>`

/** Returns the arguments of one of the guide's commands, with free ports. */
const commandOf = (nth, program) =>
  blockOf(GUIDE, 'sh', nth)
    .trim()
    .replace(`${program} `, '')
    .replace(':3000', ':0')
    .replace(/--inspect(-brk)?/, '$&=0')
    .split(' ')

/** Attaches to the process that has printed its inspector's address. */
async function attach(t, program) {
  const [address] = await program.prints(/ws:\/\/127\.0\.0\.1:\S+(?=\n)/)
  const socket = new WebSocket(address)
  t.after(() => socket.terminate())
  const messages = []
  socket.on('message', (data) => messages.push(JSON.parse(String(data))))
  await once(socket, 'open')
  let lastId = 0
  async function ask(method, params) {
    const id = ++lastId
    socket.send(JSON.stringify({ id, method, params }))
    return (await program.until(() => messages.find((message) => message.id === id))).result
  }
  const pauses = () => messages.filter(({ method }) => method === 'Debugger.paused')
  await ask('Debugger.enable')
  return {
    ask,
    close: () => socket.close(),
    /** Waits for the pause with this number, and returns the value of an expression there. */
    async valueAt(nth, expression) {
      const { callFrameId } = (await program.until(() => pauses()[nth])).params.callFrames[0]
      return (await ask('Debugger.evaluateOnCallFrame', { callFrameId, expression })).result.value
    },
  }
}

test('the page shows errors and output, and stays connected through edits', async (t) => {
  const programs = new Programs(t, { 'app.js': APP, 'public/index.html': PAGE })
  const dev = await programs.serving([...commandOf(0, 'npx conflux'), '--devtools', 'off'], BY_NODE)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const page = await browser.newPage({ type: 'window' })
  const lines = []
  page.on('console', (message) => lines.push(message.text()))
  const overlay = () =>
    page.evaluate(() => document.querySelector('conflux-error-overlay')?.shadowRoot.lastChild.innerText ?? '')
  const order = (item) =>
    page.evaluate((its) => client.perform('order', [its]).catch(({ code }) => code), item)
  const hasTitle = (title) => programs.until(async () => (await page.title()) === title)
  const network = await page.createCDPSession()
  await network.send('Network.enable')
  let sockets = 0
  network.on('Network.webSocketHandshakeResponseReceived', () => sockets++)
  await page.goto(dev.users)
  await hasTitle('0')
  // The second socket is that of the overlay.
  await programs.until(() => sockets >= 2)
  await page.evaluate(() => {
    window.changes = []
    client.subscribe(() => changes.push([client.status(), client.isOutdated()]))
  })

  await order('tea')
  const output = blockOf(GUIDE, 'text', 1).trim()
  await programs.until(() => dev.log.includes(output) && lines.some((line) => line.includes(output)))

  assert.equal(await order('cake'), 'failed')
  const failure = blockOf(GUIDE, 'text', 0).trim()
  await programs.until(() => dev.log.includes(failure))
  const shown = await programs.until(overlay)
  for (const line of [...failure.split('\n'), '> 4 |   return state.prices[item].cents'])
    assert.ok(shown.includes(line), shown)
  await page.keyboard.press('Escape')
  await programs.until(async () => (await overlay()) === '')

  programs.write({ 'app.js': APP.replace('state.total }', 'state.total +<b> }') })
  assert.match(await programs.until(overlay), /app\.js:14[^]*> 14 \| export const views.*<b>/)
  assert.equal(await order('tea'), undefined)
  for (let edit = 1; edit <= 5; edit++) {
    programs.write({ 'app.js': APP.replace('state.total }', `state.total + ${edit} }`) })
    await hasTitle(String(600 + edit))
    await programs.until(async () => (await overlay()) === '')
  }
  assert.deepEqual(await page.evaluate(() => changes), [])

  programs.write({ 'app.js': APP.replace('state.total }', 'state.sum.cents }') })
  assert.match(await programs.until(overlay), /total.*TypeError[^]*> 14 \|/)
})

test('an error of the replaced code does not outlast the edit that corrects it', async (t) => {
  const programs = new Programs(t, { 'app.js': APP, 'public/index.html': PAGE })
  // With the default rates, the node would pause the socket after a few failures.
  const flags = ['--devtools', 'off', '--user-rate', '1000000', '--address-rate', '1000000']
  const dev = await programs.serving([...commandOf(0, 'npx conflux'), ...flags], BY_NODE)
  const socket = new WebSocket(`${dev.users.replace('http', 'ws')}/socket?overlay`)
  t.after(() => socket.terminate())
  const events = []
  socket.on('message', (data) => events.push(JSON.parse(String(data)).type))
  await once(socket, 'open')
  const client = programs.connect(dev.users)
  const isAccepted = () =>
    client.perform('order', ['cake']).then(
      () => true,
      ({ code }) => assert.equal(code, 'failed'),
    )
  await isAccepted()

  // The calls continue while the edit loads, so some reach the old code after the overlay was removed.
  programs.write({ 'app.js': APP.replace('[item].cents', '[item]?.cents ?? 0') })
  while (!(await isAccepted())) continue
  // The refusal of this edit follows all events of the first one.
  programs.write({ 'app.js': `${APP} = =` })
  await programs.until(() => events.includes('refused'))
  const shown = events.filter((type) => type !== 'output')
  assert.equal(shown[0], 'failed')
  assert.deepEqual(shown.slice(shown.indexOf('loaded')), ['loaded', 'refused'])
})

test('the errors of timers and effects appear with their lines', async (t) => {
  const programs = new Programs(t, {
    'app.js': `export const initialState = {}, views = { none: () => null }
      export const mutations = {
        begin({ time, schedule, run }) { schedule('soon', time, 'ring'); run('mail') },
        ring({ state }) { state.bell.rings += 1 },
      }`,
    'server.js': 'export const effects = {\n  mail: (args) => args.to.name,\n}',
  })
  const flags = ['--watch', '--server', 'server.js', '--users', '127.0.0.1:0', '--devtools', 'off']
  const dev = await programs.serving(['dev', 'app.js', ...flags], BY_NODE)
  const socket = new WebSocket(`${dev.users.replace('http', 'ws')}/socket?overlay`)
  t.after(() => socket.terminate())
  await once(socket, 'open')
  const message = once(socket, 'message')
  dev.stdin.write('begin\n')
  const { type, at } = JSON.parse(String((await message)[0]))
  assert.deepEqual([type, at], ['failed', 'app.js:4'])
  await dev.prints(/the effect mail failed: TypeError.*\n.*server\.js:2/)
})

test('without --watch, a port serves no errors of other users', async (t) => {
  const programs = new Programs(t, { 'app.js': APP })
  const { users } = await programs.node(['--guests'])
  assert.equal((await fetch(`${users}/socket/overlay`)).status, 404)
})

test('a page of a foreign origin gets no errors', async (t) => {
  const programs = new Programs(t, { 'app.js': APP, 'public/index.html': PAGE })
  const { users } = await programs.serving([...commandOf(0, 'npx conflux'), '--devtools', 'off'])
  const socket = new WebSocket(`${users.replace('http', 'ws')}/socket?overlay`, {
    origin: 'https://other.example',
  })
  assert.match((await once(socket, 'error'))[0].message, /403/)

  // A foreign name may resolve to this machine.
  const rebound = new WebSocket(socket.url, {
    origin: 'http://other.example',
    headers: { host: 'other.example' },
  })
  assert.match((await once(rebound, 'error'))[0].message, /403/)
})

test('a mutation inside Node stops at a breakpoint', async (t) => {
  const programs = new Programs(t, {
    'package.json': '{ "type": "module" }',
    'app.js': APP.replace('    state.total +=', '    debugger\n$&'),
    'order.js': blockOf(GUIDE, 'js', 1),
  })
  programs.link('conflux')
  const program = programs.start(commandOf(1, 'node'), { program: process.execPath })
  const debug = await attach(t, program)
  await debug.ask('Runtime.runIfWaitingForDebugger')
  assert.equal(await debug.valueAt(0, '"the first line"'), 'the first line')
  await debug.ask('Debugger.resume')
  assert.equal(await debug.valueAt(1, 'state.prices[item].cents'), 300)
  await outlastTimeLimits()
  debug.close()
  await program.prints(/total: 300/)
})

test('a server function waits at a breakpoint', async (t) => {
  const programs = new Programs(t, {
    'app.js': APP,
    'server.js': 'export function fetch(request) {\n  debugger\n  return new Response("done")\n}',
  })
  const dev = await programs.serving(
    [...commandOf(2, 'npx conflux'), '--devtools', 'off', '--watch'],
    BY_NODE,
  )
  const debug = await attach(t, dev)
  await dev.prints(/serves \/api\//)
  const response = fetch(`${dev.users}/api/hello`)
  assert.equal(await debug.valueAt(0, 'request.method'), 'GET')
  await outlastTimeLimits()
  await debug.ask('Debugger.resume')
  assert.equal(await (await response).text(), 'done')
  assert.doesNotMatch(dev.log, /is down/)

  programs.write({ 'server.js': 'export const fetch = () => new Response("edited")' })
  await dev.prints(/serves \/api\/[^]*serves \/api\//)
  assert.equal(await (await fetch(`${dev.users}/api/hello`)).text(), 'edited')
})

/** A call's deadline is 10 s, and so is the silence after which a node restarts its server functions. */
const outlastTimeLimits = () => sleep(12_000)
