// Runs each call of `cases/` in a method, a reducer and a view of a script, and compares the results with those in Node.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { start } from 'conflux/testing'

// A script's time zone is UTC.
process.env.TZ = 'UTC'

const root = path.join(import.meta.dirname, '..')

const containerOf = (file) => `import * as cases from './cases/${file}'
export function resultOf(name, state) {
  try {
    return JSON.stringify({ ...cases }[name in cases.default ? 'default' : 'inMethods'][name]({ items: state.items }))
  } catch (error) {
    return String(error)
  }
}
export const initialState = { items: [{ rank: 2 }, { rank: 1 }], results: [] }
export const methods = { call: ({ state }, name) => ({ name, result: resultOf(name, state) }) }
export const views = { call: ({ state }, name) => resultOf(name, state) }
export function reduce(state, { name, result }) {
  state.results = name in cases.default ? [result, resultOf(name, state)] : [result]
}`

for (const file of fs.readdirSync(path.join(root, 'cases')).filter((name) => name !== 'rows.js'))
  test(file, async (t) => {
    const app = path.join(root, `app-${file}`)
    fs.writeFileSync(app, containerOf(file))
    const log = t.mock.method(console, 'log', () => {})
    const [site, { initialState, resultOf }, cases] = await Promise.all([
      start(app),
      import(app),
      import(`../cases/${file}`),
    ])
    t.after(site.close)
    for (const name of Object.keys({ ...cases.default, ...cases.inMethods })) {
      await site.perform('call', [name])
      const results = [
        ...(await site.state()).results,
        ...(name in cases.default ? [await site.as('anna').query('call', [name])] : []),
      ]
      const expected = resultOf(name, initialState)
      assert.doesNotMatch(expected, /^(?:Type|Reference)Error/)
      for (const result of results) assert.equal(result, expected, name)
    }
    assert.deepEqual(
      log.mock.calls.map((call) => call.arguments[1]),
      [],
      'the script has warnings',
    )
  })

test('the time zones of dayjs throw, because they would be wrong', async (t) => {
  const app = path.join(root, 'app-dayjs-zones.js')
  fs.writeFileSync(
    app,
    `import 'conflux/zones'
    import dayjs from 'dayjs'
    import timezone from 'dayjs/plugin/timezone.js'
    import utc from 'dayjs/plugin/utc.js'
    for (const plugin of [utc, timezone]) dayjs.extend(plugin)
    export const initialState = null
    export const methods = { show: () => dayjs(0).tz('Europe/Berlin').format() }
    export const reduce = (_, text) => text`,
  )
  const site = await start(app)
  t.after(site.close)
  await assert.rejects(site.perform('show'), /toLocaleString cannot show the time zone/)
})
