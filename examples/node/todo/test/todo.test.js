import assert from 'node:assert/strict'
import { test } from 'node:test'
import { initialState, methods, reduce } from '../todo.js'

/** @param {string} message @returns {never} */
function reject(message) {
  throw new Error(message)
}

/** A list without a cluster. */
function list() {
  return {
    state: initialState,
    /** @param {keyof typeof methods} name @param {any[]} args */
    perform(name, ...args) {
      const action = /** @type {any} */ (methods[name])({ state: this.state, reject }, ...args)
      if (action !== null) this.state = reduce(this.state, action)
      return action
    },
  }
}

test('an item has a text of 1 to 100 characters', () => {
  const one = list()
  for (const text of ['', '  ', undefined, 7])
    assert.throws(() => one.perform('add', 'a', text), { message: 'an item needs a text' })
  assert.throws(() => one.perform('add', 'a', 'x'.repeat(101)), {
    message: 'a text has at most 100 characters, not 101',
  })
  one.perform('add', 'a', ` ${'x'.repeat(100)} `)
  assert.deepEqual(one.state, [{ id: 'a', text: 'x'.repeat(100), isDone: false }])
  assert.throws(() => one.perform('rename', 'a', ''), { message: 'an item needs a text' })
})

test('two items have neither the same id nor the same text', () => {
  const one = list()
  one.perform('add', 'a', 'Pay rent')
  one.perform('add', 'b', 'Call Ada')
  assert.throws(() => one.perform('add', 'a', 'Read'), { message: 'a new item needs an id of its own' })
  assert.throws(() => one.perform('add', 'c', 'pay RENT'), { message: '“pay RENT” is on the list already' })
  assert.throws(() => one.perform('rename', 'b', 'pay rent'), {
    message: '“pay rent” is on the list already',
  })
  one.perform('rename', 'a', 'pay rent')
  assert.deepEqual(
    one.state.map(({ text }) => text),
    ['pay rent', 'Call Ada'],
  )
})

test('a removed item cannot be changed', () => {
  const one = list()
  one.perform('add', 'a', 'Read')
  one.perform('remove', 'a')
  assert.throws(() => one.perform('rename', 'a', 'Write'), { message: 'the item was removed' })
  assert.throws(() => one.perform('complete', 'a'), { message: 'the item was removed' })
  assert.equal(one.perform('remove', 'a'), null)
})

test('clear removes the completed items', () => {
  const one = list()
  for (const id of ['a', 'b', 'c']) one.perform('add', id, id)
  assert.equal(one.perform('clear'), null)
  for (const id of ['a', 'b', 'c']) one.perform('complete', id)
  assert.equal(one.perform('complete', 'a', true), null)
  one.perform('complete', 'b', false)
  one.perform('clear')
  assert.deepEqual(one.state, [{ id: 'b', text: 'b', isDone: false }])
})
