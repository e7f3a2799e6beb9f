'use strict'
// The marks of work that an import repeats, as `schedule.js` passes them on.

const assert = require('node:assert/strict')
const test = require('node:test')
const { applyRequests } = require('../cjs/schedule')

const HOUR = 3_600_000
const FIRST = { ms: HOUR, scope: { prefixes: ['acme/'] } }

/** Runs one step of repeated work at `now`, which sets a timer, calls a room and sends a mail. */
function step(repeat, now, delay) {
  const schedule = {}
  const requests = [
    { repeat },
    { id: 'next', timer: { time: now + delay, mutation: 'tick', args: [] } },
    { id: 'call', effect: { run: 'room', args: { room: 'acme/2' } } },
    { id: 'mail', effect: { run: 'mail', args: null } },
  ]
  applyRequests(schedule, requests, now)
  const { timers, effects } = schedule
  return { timer: timers.next.repeat, call: effects.call.repeat, sends: effects.mail.until === undefined }
}

test('repeated work that runs after a downtime sends no mail', () => {
  const first = step(FIRST, 0, HOUR / 4)
  for (const mark of [first.timer, first.call]) {
    const late = step(mark, 100 * HOUR, HOUR / 4)
    assert.equal(late.sends, false)
    assert.equal(step(late.timer, 200 * HOUR, HOUR).sends, false)
  }
})

test('a chain of timers or of calls becomes new work once it has caught up', () => {
  for (const [link, pause, delay] of [
    ['timer', HOUR / 4, HOUR / 4],
    ['call', 500, 0],
  ]) {
    let now = 0
    for (let mark = FIRST; mark !== undefined; now += pause) mark = step(mark, now, delay)[link]
    assert.ok(now > HOUR && now <= HOUR + 2 * pause, `${link}: ${now}`)
  }
})
