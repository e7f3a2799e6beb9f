/** The measurements that run against both subjects. Each returns its latencies in milliseconds. */
import { setTimeout as sleep } from 'node:timers/promises'
import { percentiles } from '../launcher/figures.js'
import { fail } from '../launcher/processes.js'
import { FILTERS, PROJECTS_PER_ORG, STATUSES, issueOf } from './issues.js'
import { EditStream, nextTitle } from './stream.js'

/** @typedef {(subject: import('./subjects.js').Subject, projects: import('./subjects.js').Project[], scale: number) => Promise<number[]>} Measurement */

const BOARDS = 20
const CHANGES_PER_SECOND = 500
/** The rates that `rate` tries in turn, and the latency at p99 that ends it. */
const RATES = Array.from({ length: 24 }, (_, step) => Math.round(500 * 2 ** (step / 4)))
const LATENCY_MAX_MS = 100

/** Returns a board's parameters. Different numbers below 20 share no run. @param {number} nth */
const boardOf = (nth) => ({
  statement: Object.keys(FILTERS)[nth % 4],
  status: 'todo',
  assignee: 'user1',
  priority: 'high',
  limit: 50 + (Math.floor(nth / 4) % 5),
})

/** Times 200 steps. The pauses keep a user within their share of a node's time. @param {(nth: number) => Promise<unknown>} step */
async function timed(step) {
  const latencies = []
  for (let nth = 0; nth < 200; nth++) {
    await sleep(Math.random() * 40)
    const begun = performance.now()
    await step(nth)
    latencies.push(performance.now() - begun)
  }
  return latencies
}

/** Edits the first issue of 20 different boards of the large project, until all of them show the edit. @type {Measurement} */
export async function boards({ signIn }, [{ room }]) {
  const [editor, ...viewers] = await Promise.all(Array.from({ length: BOARDS + 1 }, signIn))
  await editor.edit(room, 1, { status: 'todo', assignee: 'user1', priority: 'high' })
  /** @type {{ title: string, missing: Set<object>, done: (value: unknown) => void }} */
  let awaited = { title: '', missing: new Set(), done() {} }
  await Promise.all(
    viewers.map((viewer, nth) =>
      viewer.watch(room, 'board', boardOf(nth), (rows) => {
        if (rows[0]?.title === awaited.title && awaited.missing.delete(viewer) && awaited.missing.size === 0)
          awaited.done(null)
      }),
    ),
  )
  const latencies = await timed(
    () =>
      new Promise((done) => {
        awaited = { title: nextTitle(), missing: new Set(viewers), done }
        editor.edit(room, 1, { title: awaited.title })
      }),
  )
  for (const user of [editor, ...viewers]) user.close()
  return latencies
}

/** Asks for 50 issues of the large project. @type {Measurement} */
export async function page({ signIn }, [{ room }]) {
  const user = await signIn()
  const latencies = await timed(
    async (nth) =>
      (await user.query(room, 'board', { ...boardOf(nth), assignee: `user${nth % 20}`, limit: 50 })).length >
        0 || fail('a board is empty'),
  )
  user.close()
  return latencies
}

/** Searches the organisations in turn for one or two words of one of their titles. @type {Measurement} */
export async function search({ signIn }, projects) {
  const user = await signIn()
  const latencies = await timed(async (nth) => {
    const { room } = projects[(nth * PROJECTS_PER_ORG) % projects.length]
    const text = issueOf(room, 100 + nth)
      .title.split(' ')
      .slice(0, 1 + (nth % 2))
      .join(' ')
    if ((await user.query(room, 'search', { text })).length === 0) fail(`${room} does not have ${text}`)
  })
  user.close()
  return latencies
}

/**
 * Signs in 2,500 users, who each have four selects over all rooms open. `edit` changes their issues until the assignees see that.
 *
 * @param {import('./subjects.js').Subject} subject @param {import('./subjects.js').Project[]} projects @param {number} scale
 */
async function openLists({ signIn }, projects, scale) {
  const stream = new EditStream()
  const users = [await signIn()]
  const issues = /** @type {{ room: string, id: number }[]} */ ([])
  while (users.length <= 2500 * scale) {
    await Promise.all(
      Array.from({ length: 25 }, async () => {
        const user = await signIn()
        const nth = users.push(user)
        await Promise.all(
          STATUSES.map(async (status, column) => {
            const issue = {
              room: projects[nth % projects.length].room,
              id: 2 + 4 * Math.floor(nth / projects.length) + column,
            }
            issues.push(issue)
            await user.edit(issue.room, issue.id, { assignee: user.caller, status })
            await user.watch(issue.room, 'mine', { status }, stream.see)
          }),
        )
      }),
    )
  }
  const editors = await Promise.all(Array.from({ length: 20 }, signIn))
  return {
    /** @param {number} perSecond @param {number} seconds */
    edit: (perSecond, seconds) =>
      stream.run({ count: Math.min(issues.length, seconds * perSecond), perSecond }, (nth, title) => {
        // The stride is a prime, so no issue is edited twice.
        const { room, id } = issues[(nth * 7919) % issues.length]
        return editors[nth % editors.length].edit(room, id, { title })
      }),
    close: () => [...users, ...editors].forEach((user) => user.close()),
  }
}

/** Edits issues among 10,000 selects, at a rate that saturates neither subject. @type {Measurement} */
export async function live(subject, projects, scale) {
  const lists = await openLists(subject, projects, scale)
  const latencies = await lists.edit(CHANGES_PER_SECOND, 10)
  lists.close()
  return latencies
}

/**
 * Returns the highest rate of edits among 10,000 selects at which p99 stays under its limit. A rate fails only in two attempts.
 *
 * @param {import('./subjects.js').Subject} subject @param {import('./subjects.js').Project[]} projects @param {number} scale
 */
export async function rate(subject, projects, scale) {
  const lists = await openLists(subject, projects, scale)
  const holds = async (/** @type {number} */ perSecond) =>
    percentiles(await lists.edit(perSecond, 2)).p99 < LATENCY_MAX_MS
  let highest = 0
  for (const perSecond of RATES) {
    if (!(await holds(perSecond)) && !(await holds(perSecond))) break
    highest = perSecond
  }
  lists.close()
  return highest
}
