// The stored values of pages that are left and restored at any moment, against a model: the next page gets the last value that was set.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { Values } from '../browser/offline/values.js'
import { Clock, seededRandom } from './users-model/clock.mjs'

const VIEWS = ['a', 'b']

/** Returns a page whose writes wait until `commit` is called, and whose timers stop while it is not shown. */
function openPage(device) {
  const updates = []
  const storage = {
    get: async (key) => device.texts.get(key),
    update: (key, change) => new Promise((resolve) => updates.push({ key, change, resolve })),
    handover: {
      get: (key) => device.handover.get(key),
      set(key, text) {
        device.handover.set(key, text)
        return true
      },
    },
  }
  const values = new Values(storage, 'index')
  values.use('owner')
  function commit() {
    const update = updates.shift()
    for (const [key, text] of update?.change(device.texts.get(update.key)) ?? []) device.texts.set(key, text)
    update?.resolve()
  }
  return { values, commit }
}

test('a new page gets the last value that any page has set', async (t) => {
  // The clock never advances, so only `flush` begins a write.
  t.after(new Clock().install(Math.random))
  for (let seed = 0; seed < 1000; seed++) {
    const random = seededRandom(seed)
    const pick = (items) => items[Math.floor(random() * items.length)]
    const device = { texts: new Map(), handover: new Map() }
    const expected = new Map(VIEWS.map((view) => [view, null]))
    const cached = []
    let page = openPage(device)
    let isHidden = false
    const trace = []

    for (let step = 0; step < 30; step++) {
      const event = pick(['set', 'set', 'flush', 'commit', 'hide', 'leave', 'go back', 'kill'])
      trace.push(event)
      if (event === 'set') {
        const view = pick(VIEWS)
        expected.set(view, pick([null, { value: step, last: 0 }]))
        page.values.set(view, expected.get(view))
        isHidden = false
      }
      if (event === 'hide' || event === 'leave' || event === 'go back') page.values.handOver()
      if (event === 'flush' || event === 'hide') page.values.flush()
      if (event === 'commit') page.commit()
      isHidden ||= event === 'hide'
      await settle()

      // A phone ends only a page that is hidden.
      if (event === 'leave' || (event === 'kill' && isHidden)) {
        if (event === 'leave') cached.push(page)
        page = openPage(device)
        isHidden = false
        for (const [view, known] of expected)
          assert.deepEqual((await page.values.get(view))?.value, known?.value, `seed ${seed}: ${trace}`)
      }
      if (event === 'go back' && cached.length > 0) page = cached.pop()
    }
  }
})
