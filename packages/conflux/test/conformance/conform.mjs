// Runs one container and one list of calls in all subjects, and compares outcomes and states after each call.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { PACKAGE, SUBJECTS, containerOf, productAt, projectWith } from './subjects.mjs'

/** Marks a case whose effect the store cannot know before the leader has answered. */
export const UNPREDICTABLE = '/* unpredictable */'

/** Keys that hold a value of `elapsed`. */
const CLOCK_KEYS = new Set(['at', 'until', 'openedAt', 'closesAt'])

/** Matches a UUID in JSON, as a value or as a key. */
const UUID = /"[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}"/g

/** Returns JSON, in which the order of keys counts, without what differs between two clusters: times and random numbers. */
const comparable = (whole) =>
  JSON.stringify(whole, (key, value) => {
    if (typeof value !== 'number') return value
    if (value > 0 && value < 1) return 'a random number'
    return CLOCK_KEYS.has(key) || (key === 'time' && value > 1e12) || Math.abs(value - Date.now()) < 3_600_000
      ? 'a time'
      : value
  })?.replace(UUID, '"a UUID"')

/** A store does not predict the timers and effects of mutations. */
const withoutSchedule = (state) => (state?.$conflux === undefined ? state : { ...state, $conflux: undefined })

/** Fails with the text around the first difference. */
export function assertSame(found, wanted, message) {
  const texts = [found, wanted].map(comparable)
  if (texts[0] === texts[1]) return
  let same = 0
  while (texts[0][same] === texts[1][same]) same += 1
  assert.fail([message, ...texts.map((text) => text.slice(Math.max(0, same - 100), same + 100))].join('\n  '))
}

/** The engines word their own errors differently, so only a rejection has its message compared. */
export const outcomeOf = (performed) =>
  performed.then(
    (action) => ({ action }),
    (error) => {
      if (error.code === 'rejected')
        return { code: error.code, message: error.rejection?.message ?? error.message, data: error.data }
      if (error.code === 'failed') return { code: error.code }
      throw error
    },
  )

/**
 * `calls` is a list of `[name, ...args]`, or a function that makes one from the container. Returns the reference's outcomes and states.
 * `describe` names a call in errors, and `more` has further subjects.
 */
export async function conform(
  { source, name = 'app.mjs', calls, describe = JSON.stringify, more = {} },
  product = productAt(PACKAGE),
) {
  const { directory, file } = projectWith(name, source)
  const names = Object.keys({ ...SUBJECTS, ...more })
  const opened = await Promise.allSettled(
    Object.values({ ...SUBJECTS, ...more }).map((open) => open(product, file)),
  )
  try {
    const subjects = opened.map(({ value, reason }) => value ?? assert.ifError(reason))
    const steps = []
    for (const call of typeof calls === 'function' ? calls(containerOf(file)) : calls) {
      const results = await Promise.all(
        subjects.map(async (subject) => {
          const outcome = await outcomeOf(subject.perform(call[0], structuredClone(call.slice(1))))
          return { outcome, state: await subject.state() }
        }),
      )
      const [reference] = results
      for (const [nth, { predicted, predictsWrongly }] of subjects.entries()) {
        const expect = (what, found, wanted) =>
          assertSame(found, wanted, `${describe(call)}\n${what} in ${names[nth]} differs from ${names[0]}`)
        expect('the outcome', results[nth].outcome, reference.outcome)
        expect('the state', results[nth].state, reference.state)
        if (predicted !== undefined && !predictsWrongly && !describe(call).includes(UNPREDICTABLE))
          expect('the prediction', withoutSchedule(predicted), withoutSchedule(reference.state))
      }
      steps.push(reference)
    }
    // All must end before the directory is removed, because they reopen nodes in it.
    for (const { reason } of await Promise.allSettled(subjects.map(async (subject) => subject.finish?.())))
      if (reason) throw reason
    return steps
  } finally {
    await Promise.all(opened.map(({ value }) => value?.close()))
    fs.rmSync(directory, { recursive: true })
  }
}
