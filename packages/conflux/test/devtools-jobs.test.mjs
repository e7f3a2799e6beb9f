// Tests how the devtools page shows jobs.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertAccessible, click, launchBrowser, openPage, shows, startDev } from './devtools.mjs'

const USERS = `
export const rooms = true
export const initialState = { plan: null, credit: 0 }
export const tables = { users: { from: '', columns: { plan: 'text' } } }
export const mutations = {
  join({ state }, plan) { state.plan = plan },
  celebrate({ each }) { each('users', {}, 'grant', [5]) },
}
export const internalMutations = {
  grant({ state }, credit) {
    if (state.plan === 'odd') throw new Error('<b>an odd plan')
    state.credit += credit
  },
}`

test('the page shows the progress of a job, and its failure as text', async (t) => {
  const dev = await startDev(t, USERS, ['--nodes', '1'])
  for (const [nth, plan] of ['free', 'odd', 'paid'].entries())
    await dev.perform({ room: `user/${nth}`, method: 'join', args: [plan] })
  await dev.perform({ room: 'user/0', method: 'celebrate', args: [] })
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const { page, errors } = await openPage(t, browser, dev.url)

  await shows(page, '.call', 'sets the job')
  await shows(page, '.call', 'job step')

  await click(page, 'Rooms', '[role=tab]')
  await shows(page, '[aria-label=Jobs]', /grant[^]*user\/0[^]*2 rooms succeeded, 0 rejected\s+up to user\/2/)
  await shows(page, '[aria-label=Jobs]', /1 room set aside[^]*<b>an odd plan/)
  await assertAccessible(page)

  await click(page, 'user/0', '[aria-label=Jobs] button')
  await shows(page, '.card', 'Jobs that this room has started')
  assert.deepEqual(errors, [])
})
