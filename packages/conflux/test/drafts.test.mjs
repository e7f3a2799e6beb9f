// The parts of `useDraft` that need no browser. `forms-pages.test.mjs` has the others.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'conflux/users'
import { UsersProvider, useAction, useDraft } from 'conflux/users/react'
import { createElement } from 'react'
import { renderToString } from 'react-dom/server'
import { OwnDrafts } from '../browser/users/own-drafts.js'

const Field = () => `${useDraft('title', 'saved').text} ${useAction(() => {}).isPending}`

test('a server renders the saved text, without a connection', () => {
  const client = connect('http://127.0.0.1:1', { lazy: true, WebSocket: () => assert.fail('connected') })
  assert.equal(renderToString(createElement(UsersProvider, { client }, createElement(Field))), 'saved false')
})

test('a text of an unknown user goes to the first user, and to no later one', () => {
  const drafts = new OwnDrafts()
  const early = drafts.of(null)
  early.set('title', 'typed')
  drafts.follow('anna', false)
  assert.equal(drafts.of('anna').get('title'), 'typed')
  early.set('title', null)
  assert.equal(drafts.of('anna').isEmpty, true)

  drafts.of(null).set('title', 'perhaps by anna')
  drafts.follow('ben', true)
  assert.deepEqual([drafts.of('ben').isEmpty, drafts.of(null).isEmpty], [true, true])
})

test('a page that opens in an outage keeps the stored drafts, until a sign-out', (t) => {
  const items = {}
  const localStorage = Object.setPrototypeOf(items, {
    getItem: (key) => items[key] ?? null,
    setItem: (key, text) => (items[key] = text),
    removeItem: (key) => delete items[key],
  })
  for (const [name, value] of Object.entries({ document: {}, localStorage })) {
    Object.defineProperty(globalThis, name, { value, configurable: true })
    t.after(() => delete globalThis[name])
  }
  new OwnDrafts().of('anna').set('title', 'long')

  const reloaded = new OwnDrafts()
  reloaded.of(null).set('title', 'more')
  reloaded.follow('anna', false)
  assert.equal(reloaded.of('anna').get('title'), 'long more')

  const signingOut = new OwnDrafts()
  signingOut.forget(signingOut.lastCaller)
  assert.deepEqual(Object.keys(items), [])
})
