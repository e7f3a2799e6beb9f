// Compares the time zones of scripts with their source and with Node, and runs the guide's example. `libraries.test.mjs` tests more libraries.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import vm from 'node:vm'
import { start } from 'conflux/testing'
import moment from 'moment-timezone'
import { zoneNamed } from '../additions/zones/offsets.js'
import { built } from '../lib/native.js'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const GUIDE = blockOf(manualPage('guide/scripts.md').split('## Time zones\n')[1], 'js')

const addition = fs.readFileSync(new URL('../cjs/additions/zones.js', import.meta.url), 'utf8')
const [{ DateTimeFormat, NumberFormat }, ScriptDate] = vm.runInNewContext(`${addition}; [Intl, Date]`)

/** These zones have had the same rules in all databases that a supported version of Node may have. */
const SETTLED = [
  'UTC',
  'Europe/Berlin',
  'Europe/Dublin',
  'America/New_York',
  'America/St_Johns',
  'Asia/Katmandu',
  'Australia/Lord_Howe',
  'Pacific/Apia',
  'Etc/GMT+5',
]

/** The versions of Node differ in this space, and in the text for no offset. */
const plain = (text) => text.replaceAll('\u202f', ' ').replace(/GMT\+(0|00:00)$/, 'GMT')

async function siteOf(t, source, options) {
  const programs = new Programs(t, { 'app.js': source })
  programs.link('luxon')
  const site = await start(path.join(programs.directory, 'app.js'), options)
  t.after(site.close)
  return site
}

test('every zone has the offsets of the database, at and between all its changes', () => {
  for (const name of moment.tz.names()) {
    const { untils, offsets } = moment.tz.zone(name)
    const { offsetAt } = zoneNamed(name)
    for (const [nth, minutesWest] of offsets.entries()) {
      const first = nth === 0 ? -1e10 : Math.round(untils[nth - 1] / 1000)
      const last = untils[nth] === Infinity ? first + 86_400 : Math.round(untils[nth] / 1000) - 1
      for (const time of [first, Math.floor((first + last) / 2), last]) {
        if (offsetAt(time) !== Math.round(-60 * minutesWest)) assert.fail(`${name} at ${time}`)
      }
    }
  }
})

test('every zone of Node is known, in any case', () => {
  for (const timeZone of Intl.supportedValuesOf('timeZone')) {
    assert.ok(zoneNamed(timeZone.toUpperCase()), timeZone)
  }
  const names = ['asia/kolkata', 'Asia/Calcutta', 'US/Pacific', 'Europe/Oslo', 'Etc/GMT']
  assert.deepEqual(
    names.map((name) => zoneNamed(name).name),
    ['Asia/Calcutta', 'Asia/Calcutta', 'America/Los_Angeles', 'Europe/Oslo', 'UTC'],
  )
  for (const timeZone of [
    '',
    'Mars/Olympus',
    'constructor',
    'Europe/Berlin ',
    '+24:00',
    'Europe/\u212aiev',
    null,
  ])
    assert.throws(() => new DateTimeFormat('en', { timeZone }), /RangeError: Invalid time zone/)
})

test('seeded options give the text of Node, or throw', () => {
  let state = 1
  const next = () => (state = (state * 48_271) % 2_147_483_647)
  const pick = (...items) => items[next() % items.length]
  let compared = 0
  for (let round = 0; round < 3000; round++) {
    const options = {
      timeZone: pick(...SETTLED),
      era: pick(undefined, undefined, 'short'),
      hourCycle: pick(undefined, 'h12', 'h23', 'h24'),
      timeZoneName: pick(undefined, 'shortOffset', 'longOffset'),
    }
    for (const field of ['year', 'month', 'day', 'hour', 'minute', 'second'])
      options[field] = pick(undefined, 'numeric', 'numeric', '2-digit')
    const time = pick(next() * 1000, next() * 1000, next() * 9000, -next() * 1e5 - 1e13, 8.64e15, -8.64e15)
    let format
    try {
      format = new DateTimeFormat('en-US', options)
    } catch (error) {
      assert.match(error.message, /^a script cannot use only the fields/)
      continue
    }
    const expected = new Intl.DateTimeFormat('en-US', options).format(time)
    assert.equal(plain(format.format(time)), plain(expected), JSON.stringify([options, time]))
    compared += 1
  }
  assert.ok(compared > 1000, `only ${compared} were compared`)
})

test('Swedish times and plain numbers have the text of Node', () => {
  const times = [0, -1, 1.9e12, -5e13, 8.64e15, Number.NaN]
  for (const timeZone of [...SETTLED, 'PST', 'ist', 'BST']) {
    for (const time of times) {
      const [actual, expected] = [ScriptDate, Date].map((Class) =>
        new Class(time).toLocaleString('sv-SE', { timeZone }),
      )
      assert.equal(actual, expected, `${timeZone} at ${time}`)
    }
  }
  const sizes = [0, 1e-7, 0.0005, 0.9995, 1.0005, 1.5, 7, 99.9999, 1234.5678, 2 ** 53 - 1]
  for (const signDisplay of ['auto', 'always', 'never']) {
    const options = { useGrouping: false, minimumIntegerDigits: 2, signDisplay }
    const formats = [NumberFormat, Intl.NumberFormat].map((Class) => new Class('en-US', options))
    for (const number of sizes.flatMap((size) => [size, -size]))
      assert.equal(formats[0].format(number), formats[1].format(number))
  }
})

test('a script throws where it would show a wrong time', async (t) => {
  const uses = {
    locale: "new Intl.DateTimeFormat('de').format(0)",
    month: "Intl.DateTimeFormat('en', { month: 'long' }).format(0)",
    style: "new Intl.DateTimeFormat('en', { dateStyle: 'short' }).format(0)",
    week: "DateTime.fromMillis(0, { locale: 'de' }).startOf('week', { useLocaleWeeks: true }).toISO()",
    number: 'new Intl.NumberFormat().format(0)',
    date: "new Date(0).toLocaleDateString('en-US', { timeZone: 'Asia/Tokyo' })",
    both: "new Date(0).toLocaleString('en-US', { timeZone: 'Asia/Tokyo' })",
  }
  const methods = Object.entries(uses).map(([name, use]) => `${name}: () => ${use}`)
  const site = await siteOf(
    t,
    `import 'conflux/zones'
    import { DateTime } from 'luxon'
    export const initialState = null
    export const methods = { ${methods.join(', ')}, now: () => 'now' }
    export const reduce = () => new Intl.DateTimeFormat().format()`,
  )
  for (const name of Object.keys(uses))
    await assert.rejects(site.perform(name), { code: 'failed', message: /RangeError: .*a script/ }, name)
  await assert.rejects(site.perform('now'), { code: 'failed', message: /Date\.now\(\) in a reducer/ })
})

test('Luxon needs no clock if a reducer or a view is the first to use a zone', async (t) => {
  const site = await siteOf(
    t,
    `import { DateTime } from 'luxon'
    import 'conflux/zones'
    const local = (zone) => DateTime.local(1970, 1, 1, 9, { zone }).toISO()
    export const initialState = null
    export const methods = { set: (_, zone) => zone }
    export const views = { local: (_, zone) => local(zone) }
    export const reduce = (_, zone) => local(zone)`,
  )
  await site.perform('set', ['Asia/Tokyo'])
  assert.equal(await site.state(), '1970-01-01T09:00:00.000+09:00')
  assert.equal(await site.as('anna').query('local', ['Europe/Berlin']), '1970-01-01T09:00:00.000+01:00')
})

test("the guide's day starts at nine, across both changes of the clocks", async (t) => {
  const site = await siteOf(t, GUIDE, { time: Date.parse('2030-03-29T12:00Z') })
  for (const zone of ['Mars/Olympus', 'local', 7])
    await assert.rejects(site.perform('setZone', [zone]), /no such time zone/)
  await site.perform('setZone', ['Asia/Tokyo'])
  await site.perform('setZone', ['Europe/Berlin'])

  let now = Date.parse('2030-03-29T12:00Z')
  for (const nine of ['2030-03-30T08:00Z', '2030-03-31T07:00Z', '2030-10-26T07:00Z', '2030-10-27T08:00Z']) {
    await site.advance(Date.parse(nine) - 60_000 - now)
    assert.notEqual((await site.state()).workingDay, nine.slice(0, 10))
    await site.advance(120_000)
    assert.equal((await site.state()).workingDay, nine.slice(0, 10))
    now = Date.parse(nine) + 60_000
  }
})

test('check names the import that Luxon needs', (t) => {
  const programs = new Programs(t, {
    'app.js': GUIDE,
    'forgot.js': GUIDE.replace("import 'conflux/zones'", ''),
  })
  programs.link('luxon')
  const options = { cwd: programs.directory, encoding: 'utf8', env: { ...process.env, ...BY_NODE } }
  const warningsOf = (file) => spawnSync(built('conflux'), ['check', file], options).stderr
  assert.match(warningsOf('forgot.js'), /Intl is not defined .*import 'conflux\/zones'/)
  assert.doesNotMatch(warningsOf('app.js'), /Intl/)
})
