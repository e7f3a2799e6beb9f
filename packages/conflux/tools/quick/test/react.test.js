import { newElement } from './dom.js'
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Provider, useConflux, usePerform } from 'conflux/react'
import { act, createElement, StrictMode } from 'react'
import { createRoot, hydrateRoot } from 'react-dom/client'
import { renderToString } from 'react-dom/server'
import * as redux from 'react-redux'
import { serve, words } from './support.js'

const page = (store, Component, StoreProvider = Provider) =>
  createElement(StrictMode, null, createElement(StoreProvider, { store }, createElement(Component)))

async function render(t, Component, StoreProvider) {
  const store = (await serve(t, words)).connectStore()
  await store.ready()
  const element = newElement()
  await act(async () => createRoot(element).render(page(store, Component, StoreProvider)))
  return { store, element }
}

/** Clicks the button, and waits until the store has the answers to all earlier calls. */
const click = (element, store) =>
  act(async () => {
    element.querySelector('button').click()
    await store.perform('append', ['last'])
  })

const SELECTORS = {
  'a Set': (state) => new Set(state),
  'a Map': (state) => new Map(state.map((word) => [word, word.length])),
  'a Date': (state) => new Date(state.length),
  'an array': (state) => [...state],
  'an object': (state) => ({ size: state.length }),
}

for (const [kind, selector] of Object.entries(SELECTORS)) {
  test(`useConflux renders again when a selector creates ${kind}`, async (t) => {
    const { store, element } = await render(t, () => {
      const selected = useConflux((state) => selector(state))
      return selected.size ?? selected.length ?? selected.getTime()
    })
    assert.equal(element.textContent, '0')
    await act(() => store.perform('append', ['foo']))
    assert.equal(element.textContent, '1')
  })
}

test('useConflux does not render again for an equal selection', async (t) => {
  let renders = 0
  const { store } = await render(t, () => {
    renders += 1
    return useConflux((state) => state.filter((word) => word.startsWith('b'))).join()
  })
  const before = renders
  await act(() => store.perform('append', ['foo']))
  assert.equal(renders, before)
})

function Words() {
  const perform = usePerform()
  return createElement(
    'button',
    { onClick: () => perform('append', ['foo']) },
    useConflux((state) => `words: ${state}`),
  )
}

function ReduxWords() {
  const dispatch = redux.useDispatch()
  return createElement(
    'button',
    { onClick: () => dispatch({ type: 'append', payload: 'foo' }) },
    redux.useSelector((state) => `words: ${state}`),
  )
}

for (const [library, Component, StoreProvider] of [
  ['conflux/react', Words, Provider],
  ['react-redux', ReduxWords, redux.Provider],
]) {
  test(`a component of ${library} performs and shows the result`, async (t) => {
    const { store, element } = await render(t, Component, StoreProvider)
    await click(element, store)
    assert.equal(element.textContent, 'words: foo,last')
  })
}

test("hydration succeeds when the cluster's state arrives first", async (t) => {
  const { node, connectStore } = await serve(t, words)
  await node.perform('append', ['foo'])
  const element = newElement()
  element.innerHTML = renderToString(page(connectStore(), Words))
  assert.equal(element.textContent, 'words: ')

  const store = connectStore()
  await store.ready()
  const errors = []
  await act(async () =>
    hydrateRoot(element, page(store, Words), { onRecoverableError: (error) => errors.push(error) }),
  )
  assert.deepEqual(errors, [])
  assert.equal(element.textContent, 'words: foo')
})
