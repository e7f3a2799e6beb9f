import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { checked } from 'conflux/checked'
import { start } from 'conflux/testing'
import * as v from 'valibot'
import { Programs, blockOf, manualPage } from './programs.mjs'

const APP = `import { checked } from 'conflux/checked'
import * as v from 'valibot'
const Issue = v.object({ title: v.pipe(v.string(), v.trim(), v.maxLength(5, 'too long')), tags: v.optional(v.array(v.string('not text')), []) })
export const initialState = []
export const methods = {
  add: checked([Issue, v.optional(v.number('not a number'), 1)], (_, issue, rank) => ({ ...issue, rank })),
  keys: checked([v.record(v.string(), v.null())], () => null),
  late: checked([v.objectAsync({})], () => null),
  odd: checked([], () => new Map()),
}
export const reduce = (state, issue) => [...state, issue]
export const views = { at: checked([v.number('not a number')], ({ state }, nth) => state[nth]) }
export const signals = { cursor: checked([v.number()], (_, x) => x + 1) }, audience = () => true`

const FORMS = { 'in a script': (file) => file, 'inside Node': (file) => import(pathToFileURL(file)) }

async function started(t, formOf, source) {
  const programs = new Programs(t, { 'app.mjs': source })
  programs.link('conflux', 'valibot')
  const site = await start(await formOf(path.join(programs.directory, 'app.mjs')))
  t.after(site.close)
  return site.as('anna')
}

for (const [form, formOf] of Object.entries(FORMS))
  describe(form, () => {
    test('a function gets the outputs of its schemas, and a rejection names the field', async (t) => {
      const anna = await started(t, formOf, APP)
      await anna.perform('add', [{ title: ' tea ', other: 1 }])
      assert.deepEqual(
        [await anna.query('at', [0]), await anna.signal('cursor', [1])],
        [{ title: 'tea', tags: [], rank: 1 }, 2],
      )
      const issues = [
        { path: [0, 'tags', 1], message: 'not text' },
        { path: [1], message: 'not a number' },
      ]
      await assert.rejects(anna.perform('add', [{ title: '', tags: ['a', 1] }, null]), {
        code: 'rejected',
        message: 'tags: not text',
        data: { issues },
      })
      await assert.rejects(anna.perform('add', [{ title: '' }, '1']), { message: 'not a number' })
      await assert.rejects(anna.perform('add', [{ title: '' }, 1, 2]), {
        message: 'The request has more values than expected. Reload the page, and try again.',
      })
      await assert.rejects(anna.query('at'), { code: 'rejected', message: 'not a number' })
      await assert.rejects(anna.signal('cursor', ['a']), { code: 'rejected' })
      const keys = Object.fromEntries(
        Array.from({ length: 50 }, (_, nth) => [`${'😀'.repeat(500)}${nth}`, `a${'😀'.repeat(500)}`]),
      )
      await assert.rejects(
        anna.perform('keys', [keys]),
        ({ code, data }) =>
          code === 'rejected' && data.issues.length === 10 && JSON.stringify(data).length < 5000,
      )
      await assert.rejects(anna.perform('late', [{}]), {
        code: 'failed',
        message: /argument 1 is asynchronous/,
      })
      await assert.rejects(anna.perform('odd'), {
        code: 'failed',
        message: form === 'in a script' ? /app\.mjs:9/ : /Map/,
      })
    })

    test('the example of the guide rejects a long title', async (t) => {
      const anna = await started(
        t,
        formOf,
        blockOf(manualPage('guide/users.md').split('## Checking arguments\n')[1], 'js'),
      )
      await anna.perform('add', [{ title: 'tea' }])
      await assert.rejects(anna.perform('add', [{ title: 'x'.repeat(201) }]), {
        message: 'title: write up to 200 characters',
      })
      assert.deepEqual(await anna.query('issues'), [{ title: 'tea', isUrgent: false }])
    })
  })

test('a wrong use of checked fails at once, and its text follows its function', () => {
  assert.throws(() => checked(v.string(), () => {}), /takes an array/)
  assert.throws(() => checked([v.string(), v.string], () => {}), /argument 2 is not a Standard Schema/)
  assert.throws(() => checked([]), /takes a function/)
  assert.notEqual(String(checked([], () => 1)), String(checked([], () => 2)))
})
