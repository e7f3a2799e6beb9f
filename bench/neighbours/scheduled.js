/** Loads that have no caller: a guest's timers and the outcomes of a guest's effects. It also times the reminders of an idle cluster. */
import { setTimeout as sleep } from 'node:timers/promises'
import { spread } from '../launcher/figures.js'
import { until } from '../launcher/processes.js'
import { METHOD_MS, calibrate, repeating } from './loads.js'
import { scaled } from './report.js'
import { startRooms } from './rooms.js'

/** @typedef {import('./loads.js').Load} Load */

const CONTAINER = 'containers/scheduled.js'

const BUSY_ROOMS = 20
const ITEMS_PER_CALL = 20
const CALL_EVERY_MS = 100
const REMINDERS = 3000
const REMINDERS_PER_CALL = 500
const REMINDERS_TARGET_S = 3

/** The reminders are due this long after the first is set. */
const LEAD_MS = 2000

/**
 * Returns a load in which one guest schedules far more work than the leader can do.
 *
 * @param {string} mutation
 * @param {(steps: number) => unknown[]} argumentsOf
 * @returns {Load['prepare']}
 */
const scheduling = (mutation, argumentsOf) => async (rooms, _, count) => {
  const steps = await calibrate(rooms)
  const guest = await rooms.guest()
  let calls = 0
  return repeating([
    async () => {
      const room = guest.room(`busy-${calls++ % BUSY_ROOMS}`)
      await room.perform(mutation, [...argumentsOf(steps), ITEMS_PER_CALL])
      count()
      await sleep(CALL_EVERY_MS)
    },
  ])
}

/** @type {Load[]} */
export const SCHEDULED_LOADS = [
  { work: 'timers', name: 'slow', does: 'succeed' },
  { work: 'timers', name: 'failing', does: 'fail' },
  { work: 'outcomes', name: 'slow', does: 'succeed' },
  { work: 'outcomes', name: 'failing', does: 'fail' },
].map(({ work, name, does }) => ({
  section: 'scheduled',
  container: CONTAINER,
  title: () => `a guest's ${work} ${does} after ${METHOD_MS} ms each`,
  unit: 'calls',
  // The backlog of one round would disturb the quiet part of the next.
  needsNewCluster: true,
  prepare:
    work === 'timers'
      ? scheduling('plan', (steps) => [name, Date.now(), steps])
      : scheduling('send', (steps) => [name, steps]),
}))

/**
 * Returns a line with the time that one room's reminders for one instant take.
 *
 * @param {import('../launcher/options.js').Run} run
 */
export async function timeReminders({ conflux, rounds, scale }) {
  const total = scaled(REMINDERS, scale)
  const rooms = await startRooms(conflux, [], CONTAINER)
  try {
    const guest = await rooms.guest()
    /** @type {number[]} */
    const seconds = []
    while (seconds.length < rounds) {
      const room = `reminders-${seconds.length}`
      const due = Date.now() + LEAD_MS
      for (let left = total; left > 0; left -= REMINDERS_PER_CALL)
        await guest.room(room).perform('plan', ['remind', due, 0, Math.min(left, REMINDERS_PER_CALL)])
      if (Date.now() > due) throw new Error('the reminders were set too slowly: lower --scale')
      await sleep(due - Date.now())
      const isDone = async () => (await rooms.ask(`/state?room=${room}`)).state.reminded === total
      await until('all reminders', isDone, 300)
      seconds.push((Date.now() - due) / 1000)
    }
    return `${total} reminders of one room for one instant take ${spread(seconds, 's')} (target ${REMINDERS_TARGET_S} s)`
  } finally {
    rooms.stop()
  }
}
