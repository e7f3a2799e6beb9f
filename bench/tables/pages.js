/** The measurements that run against both subjects. Each returns its latencies in milliseconds. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fail, until } from '../launcher/processes.js'
import { FILTERS, PROJECTS_PER_ORG, STATUSES, issueOf } from './issues.js'

/** @typedef {(subject: import('./subjects.js').Subject, projects: import('./subjects.js').Project[], scale: number) => Promise<number[]>} Measurement */

const BOARDS = 20
const CHANGES_PER_SECOND = 500
let edits = 0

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
        awaited = { title: `edit ${(edits += 1)}`, missing: new Set(viewers), done }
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

/** Edits the issues of 2,500 users, who each have four selects over all rooms open, until the assignee sees the edit. @type {Measurement} */
export async function live({ signIn }, projects, scale) {
  /** The start of each edit that its assignee has not seen yet, by its title. @type {Map<string, number>} */
  const unseen = new Map()
  /** @type {number[]} */
  const latencies = []
  const onValue = (/** @type {{ title: string }[]} */ rows) =>
    rows.forEach(({ title }) => {
      if (unseen.has(title)) latencies.push(performance.now() - Number(unseen.get(title)))
      unseen.delete(title)
    })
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
            await user.watch(issue.room, 'mine', { status }, onValue)
          }),
        )
      }),
    )
  }
  const editors = await Promise.all(Array.from({ length: 20 }, signIn))
  const begun = performance.now()
  const count = Math.min(issues.length, 10 * CHANGES_PER_SECOND)
  const calls = []
  for (let nth = 0; nth < count; nth++) {
    const due = begun + (nth * 1000) / CHANGES_PER_SECOND
    if (due > performance.now()) await sleep(due - performance.now())
    // The stride is a prime, so no issue is edited twice.
    const { room, id } = issues[(nth * 7919) % issues.length]
    const title = `edit ${(edits += 1)}`
    unseen.set(title, due)
    calls.push(editors[nth % editors.length].edit(room, id, { title }))
  }
  await Promise.all(calls)
  await until('the last edits', () => unseen.size === 0)
  for (const user of [...users, ...editors]) user.close()
  return latencies
}
