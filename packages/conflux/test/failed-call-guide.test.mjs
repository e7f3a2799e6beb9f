// Follows docs/operating/a-failed-call.md at one node. The tests of the devtools and of the deploy cover the guide's other steps.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { built } from '../lib/native.js'
import { Programs, blockOf, manualPage } from './programs.mjs'

const GUIDE = manualPage('operating/a-failed-call.md')
const SHOWN_ID = '7f3a9c01d2e4b856'
const SHOWN_INDEX = '8140'

const APP = `${blockOf(GUIDE, 'js')}
export const rooms = true
export const initialState = { items: { atlas: { cents: 2000, category: 'Books' } }, taxDue: 0 }
export const views = { category: ({ state }) => state.items.atlas.category, me: ({ caller }) => caller }
// An edit needs a room that exists.
mutations.open = ({ state }) => { state.isOpen = true }
`

/** @param {string} text */
const withoutTime = (text) => text.replace(/\d{4}-\d\d-\d\dT\S+Z/, 'TIME')

/** @param {number} nth */
const commandsOf = (nth) => blockOf(GUIDE, 'sh', nth).trim().split('\n')

test('the id leads to the report, and the commands correct and restore the value', async (t) => {
  const programs = new Programs(t, { 'app.js': APP, 'patch.json': blockOf(GUIDE, 'json') })
  const at = `127.0.0.1:${await freePort()}`
  const { users } = await programs.node(['--http', at, '--guests'])
  const shop = programs.connect(users).room('corner-shop')
  await shop.perform('open', [])
  const caller = await shop.query('me', [])
  const { id, message } = await shop.perform('buy', ['atlas']).then(assert.fail, (error) => error)

  /** @param {string} text */
  const actual = (text) => text.replaceAll(SHOWN_ID, id).replaceAll('login:anna', caller)
  /** @param {string} command */
  const run = (command) =>
    execFileSync('sh', ['-c', actual(command).replace('npm run deploy -- run', '"$0"'), built('conflux')], {
      cwd: programs.directory,
      env: { ...process.env, CONFLUX_AT: at },
      stdio: 'pipe',
      encoding: 'utf8',
    })

  assert.equal(message, actual(blockOf(GUIDE, 'text').trim()))
  const [find, ...report] = blockOf(GUIDE, 'console').slice('$ '.length).split('\n')
  assert.equal(withoutTime(run(find)), withoutTime(actual(report.join('\n'))))
  for (const command of commandsOf(0)) assert.match(run(command), /buy.*TypeError/)

  const [dryRun, edit, undo] = commandsOf(2)
  assert.match(run(dryRun), /Books/)
  assert.equal(await shop.query('category', []), 'Books')
  const { index } = JSON.parse(run(edit))
  await shop.perform('buy', ['atlas'])
  run(undo.replace(SHOWN_INDEX, index))
  assert.equal(await shop.query('category', []), 'Books')
})
