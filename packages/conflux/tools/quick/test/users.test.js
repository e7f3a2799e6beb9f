import { newElement } from './dom.js'
import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from 'conflux/testing'
import { connect } from 'conflux/users'
import {
  UsersProvider,
  useCaller,
  useOutdated,
  usePages,
  usePerform,
  useQuery,
  useSignal,
  useSignals,
  useView,
} from 'conflux/users/react'
import { act, createElement, StrictMode } from 'react'
import { createRoot, hydrateRoot } from 'react-dom/client'
import { renderToString } from 'react-dom/server'
import { WebSocket } from 'ws'
import { serve } from './support.js'

const seats = {
  initialState: {},
  methods: { book: ({ caller }, seat) => ({ [seat]: caller }) },
  views: {
    mine: ({ state, caller }) => Object.keys(state).filter((seat) => state[seat] === caller),
    row: ({ reject }, row) => (row > 9 ? reject('no such row') : `row ${row}`),
  },
  signals: { point: (_, seat) => seat },
  audience: () => true,
  reduce: (state, booking) => ({ ...state, ...booking }),
}

const page = (client, Component, props) =>
  createElement(StrictMode, null, createElement(UsersProvider, { client }, createElement(Component, props)))

/** Returns a signed-in client, and the types of the messages about views that it sends. */
async function signIn(t, token = () => 'anna', www = undefined) {
  const { node } = await serve(t, seats)
  const { port } = await node.listenForUsers({ www, authenticate: (caller) => ({ caller }) })
  const sent = []
  class Recording extends WebSocket {
    send(text) {
      const { close = [], open = [] } = JSON.parse(text)
      sent.push(...close.map(() => 'close'), ...open.map(() => 'view'))
      super.send(text)
    }
  }
  const client = connect(`http://127.0.0.1:${port}`, { WebSocket: Recording, token, onError: () => {} })
  t.after(client.close)
  await client.ready()
  const element = newElement()
  const shows = async (text) => {
    for (let i = 0; i < 3000 && element.textContent !== text; i++) await act(() => sleep(10))
    assert.equal(element.textContent, text)
  }
  return { node, client, sent, element, shows }
}

// These tests also change state between two calls of `act`, as a socket does.
const quietly = (run) => async (t) => {
  const logged = t.mock.method(console, 'error', () => {})
  await run(t)
  assert.deepEqual(
    logged.mock.calls.map((call) => call.arguments[0]).filter((text) => !/not wrapped in act/.test(text)),
    [],
  )
}

function Seats() {
  const { value, status } = useView('mine', [])
  const book = usePerform('book', { predict: (seat) => ({ mine: (mine) => [...mine, `${seat}?`] }) })
  return createElement('button', { onClick: () => book(12) }, `${useCaller()} ${status} [${value ?? ''}]`)
}

function Row({ row }) {
  const { value, status, error } = useView('row', [row])
  return value ?? error?.code ?? status
}

test(
  'a component follows its view through a prediction, another user and an outage',
  quietly(async (t) => {
    let user = 'anna'
    const { node, client, element, shows } = await signIn(t, () => user)
    await act(async () => createRoot(element).render(page(client, Seats)))
    await shows('anna ready []')
    act(() => element.querySelector('button').click())
    assert.equal(element.textContent, 'anna ready [12?]')
    await shows('anna ready [12]')
    user = 'bob'
    await act(client.reconnect)
    await shows('bob ready []')
    await act(() => node.close())
    await shows('bob offline []')
  }),
)

test(
  'a view opens once under StrictMode, follows its arguments, and closes on unmount',
  quietly(async (t) => {
    const { client, sent, element, shows } = await signIn(t)
    const root = createRoot(element)
    const render = (props) => act(async () => root.render(page(client, Row, props)))
    await render({ row: 1 })
    await shows('row 1')
    await render({ row: 1, key: 'another component' })
    assert.deepEqual([element.textContent, sent], ['row 1', ['view']])
    await render({ row: 10 })
    await shows('rejected')
    await render({ row: undefined })
    await shows('invalid')
    await render({ row: 2 })
    await shows('row 2')
    await act(async () => root.unmount())
    assert.deepEqual(sent.toSorted(), ['close', 'close', 'close', 'view', 'view', 'view'])
  }),
)

function Switched({ row }) {
  const view = useView('row', [row], { enabled: row !== undefined })
  const pages = usePages('missing', [], { enabled: false })
  return `${view.status} ${view.value !== undefined}, ${pages.status} ${pages.hasMore}`
}

test(
  'a view or a list that is switched off is not open',
  quietly(async (t) => {
    const { client, sent, element, shows } = await signIn(t)
    const root = createRoot(element)
    for (const [row, expected, messages] of [
      [undefined, 'loading false', []],
      [1, 'ready true', ['view']],
      [undefined, 'loading false', ['view', 'close']],
    ]) {
      await act(async () => root.render(page(client, Switched, { row })))
      await shows(`${expected}, loading false`)
      await until(() => sent.length >= messages.length)
      assert.deepEqual(sent, messages)
    }
  }),
)

function Query({ name, args }) {
  const { value, status, error, refresh } = useQuery(name, args ?? [], { enabled: args !== undefined })
  return createElement('button', { onClick: refresh }, `${status} [${value ?? error?.code ?? ''}]`)
}

test(
  'a query runs again only for a refresh, other arguments or another user',
  quietly(async (t) => {
    let user = 'anna'
    const { client, element, shows } = await signIn(t, () => user)
    const root = createRoot(element)
    const render = (props) => act(async () => root.render(page(client, Query, props)))
    await render({ name: 'mine', args: [] })
    await shows('ready []')
    await act(() => client.perform('book', [12]))
    await shows('ready []')
    act(() => element.querySelector('button').click())
    await shows('ready [12]')
    user = 'bob'
    await act(client.reconnect)
    await shows('ready []')
    await render({ name: 'row' })
    await shows('loading []')
    await render({ name: 'row', args: [10] })
    await shows('refused [rejected]')
  }),
)

function Pointer({ seat }) {
  const point = useSignal('point', { ttl: 60_000 })
  return createElement(
    'button',
    { onClick: () => point(seat) },
    `[${useSignals('point').map(({ caller, value }) => `${caller} ${value}`)}]`,
  )
}

test(
  'the hooks send, show and withdraw a signal',
  quietly(async (t) => {
    const { client, element, shows } = await signIn(t)
    const root = createRoot(element)
    for (const [seat, text] of [
      [12, '[anna 12]'],
      [null, '[]'],
    ]) {
      await act(async () => root.render(page(client, Pointer, { seat })))
      act(() => element.querySelector('button').click())
      await shows(text)
    }
  }),
)

test(
  'a server renders without a socket, and hydration succeeds when the view arrives first',
  quietly(async (t) => {
    const { client, element, shows } = await signIn(t)
    element.innerHTML = renderToString(
      page(connect('http://127.0.0.1:1', { lazy: true, token: assert.fail }), Seats),
    )
    assert.equal(element.textContent, 'null loading []')
    await client.view('mine').ready()
    const errors = []
    await act(async () =>
      hydrateRoot(element, page(client, Seats), { onRecoverableError: (error) => errors.push(error) }),
    )
    await shows('anna ready []')
    assert.deepEqual(errors, [])
  }),
)

test(
  'a component learns of a new build',
  quietly(async (t) => {
    const www = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-www-'))
    t.after(() => fs.rmSync(www, { recursive: true }))
    fs.writeFileSync(path.join(www, 'index.html'), 'one')
    const { client, element, shows } = await signIn(t, undefined, www)
    await act(async () =>
      createRoot(element).render(page(client, () => (useOutdated().isOutdated ? 'reload' : 'current'))),
    )
    await shows('current')
    fs.writeFileSync(path.join(www, 'index.html'), 'two')
    await act(client.reconnect)
    await shows('reload')
  }),
)

/** Records each text that it renders. */
function Rendered({ name = 'mine', args = [], initial, seen }) {
  const { value, status } = useView(name, args, { initial })
  const text = `${status} ${value}`
  if (seen?.at(-1) !== text) seen?.push(text)
  return text
}

test(
  "a server's value becomes live without a flash, and does not return after a navigation back",
  quietly(async (t) => {
    const { client, element, shows } = await signIn(t)
    await client.perform('book', [1])
    const props = { initial: ['1'], seen: [] }
    const opened = t.mock.method(client, 'view')
    element.innerHTML = renderToString(page(client, Rendered, props))
    assert.equal(element.textContent, 'loading 1')
    const root = await act(async () => hydrateRoot(element, page(client, Rendered, props)))
    await shows('ready 1')
    await act(() => client.perform('book', [2]))
    assert.deepEqual(props.seen, ['loading 1', 'ready 1', 'ready 1,2'])
    assert.ok(opened.mock.calls.every((call) => call.arguments[2].fresh))

    const refreshed = ['1', '2']
    await act(async () => root.render(page(client, Rendered, { initial: refreshed })))
    for (const [key, initial] of [props.initial, refreshed].entries()) {
      const seen = []
      await act(async () => root.render(page(client, Rendered, { key, initial, seen })))
      await shows('ready 1,2')
      assert.deepEqual(seen, ['loading undefined', 'ready 1,2'])
    }
  }),
)

test(
  "a server's value ends with a refusal, and is not shown for other arguments",
  quietly(async (t) => {
    const { client, element, shows } = await signIn(t)
    const root = createRoot(element)
    const seen = []
    const render = (row, initial) =>
      act(async () => root.render(page(client, Rendered, { name: 'row', args: [row], initial, seen })))
    await render(10, 'secret')
    await shows('refused undefined')
    await render(1, 'secret')
    await shows('ready row 1')
    await render(2, 'row 2')
    await shows('ready row 2')
    assert.deepEqual(seen, [
      'loading secret',
      'refused undefined',
      'loading undefined',
      'ready row 1',
      'loading row 2',
      'ready row 2',
    ])
  }),
)

test(
  "a server's value stays while the page is offline, and ends with its user",
  quietly(async (t) => {
    let user = 'anna'
    const { node, client, element, shows } = await signIn(t, () => user)
    await node.close()
    const root = createRoot(element)
    await act(async () => root.render(page(client, Rendered, { initial: ["Anna's"] })))
    await shows("offline Anna's")
    user = null
    await act(async () => void client.reconnect())
    await shows('offline undefined')
    await act(async () => root.render(page(client, Rendered, { initial: ["Anna's, too"], key: 'a dialog' })))
    assert.equal(element.textContent, 'offline undefined')
  }),
)
