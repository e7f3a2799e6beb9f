// Runs the tour above the panels. The rest of the page stays usable, and the tour notices what the user does there.

import { control, loadCluster } from './api.js'
import { app, subscribe, update } from './app.js'
import { leader, watchCluster } from './cluster.js'
import { announce, button, code, failure, fill, h, iconButton, muted, notice, patch } from './dom.js'
import { guess } from './guess.js'
import { draftLine, performs, stageList, watchPerforms } from './performs.js'
import { STEPS } from './tour-steps.js'

/**
 * @typedef {import('./tour-steps.js').Visit & {position: number, done: number, seen: Set<unknown>, busy: boolean, ready: boolean,
 *   searchedAfter?: string, results?: number, problem?: unknown}} Progress `done` counts tasks, and `seen` holds the performs before the current one.
 */

/** `null` while the tour is closed. @type {Progress | null} */
let visit = null
/** @type {Element | null} */
let opener = null
let isWatching = false
/** The last change to the cluster. A repair waits for it, so that no fault can arrive afterwards. @type {Promise<unknown>} */
let pending = Promise.resolve()
const finished = new Set()
const panel = h('div', { class: 'tour' })

/** Returns the commands that end all faults. */
function repairs() {
  const { groups, delay_ms: delay, nodes = [] } = app.cluster ?? {}
  return [
    ...(groups ? [{ op: 'heal' }] : []),
    ...(delay ? [{ op: 'delay', ms: 0 }] : []),
    ...nodes.filter(({ up }) => !up).map(({ name }) => ({ op: 'restart', node: name })),
  ]
}

function repair() {
  const repaired = pending
    .catch(() => {})
    .then(async () => {
      await loadCluster()
      for (const command of repairs()) await control(command)
    })
  return (pending = repaired)
}

/** Needs `conflux dev`. @param {HTMLElement} root */
export function startTour(root) {
  if (!visit) {
    opener = document.activeElement
    finished.clear()
    fill(root, panel)
    enter(0)
  }
  focusButton()
  if (isWatching) return
  isWatching = true
  watchCluster(refresh)
  watchPerforms(refresh)
  subscribe(['index', 'cluster'], refresh)
  addEventListener('pagehide', () => {
    for (const command of visit ? repairs() : [])
      navigator.sendBeacon(
        '../dev/control',
        new Blob([JSON.stringify(command)], { type: 'application/json' }),
      )
  })
}

const focusButton = () => /** @type {HTMLElement | null} */ (panel.querySelector('[data-key="go"]'))?.focus()

async function close() {
  visit = null
  panel.remove()
  if (opener instanceof HTMLElement) opener.focus()
  await repair().then(
    () => announce('The tour has ended. All nodes are up and connected.'),
    (error) => announce(`The cluster still has a fault: ${error.message} Repair it in the Nodes tab.`),
  )
}

/** Runs `work` with the button disabled, and shows its error. @param {Progress} own @param {() => unknown} work */
async function attempt(own, work) {
  Object.assign(own, { busy: true, problem: null })
  draw()
  try {
    await work()
  } catch (error) {
    own.problem = error
  }
  own.busy = false
  refresh()
}

/** @param {number} position */
function enter(position) {
  const step = STEPS[position]
  /** @type {Progress} */
  const own = {
    position,
    done: 0,
    draft: null,
    busy: false,
    ready: false,
    seen: new Set(performs),
    isShown: () => visit === own,
    calls: () => performs.filter((call) => !own.seen.has(call)),
  }
  visit = own
  attempt(own, async () => {
    update({ tab: step.tab, index: null, edits: [] })
    try {
      if (!step.keepsFaults) await repair()
      await search(own)
    } finally {
      own.ready = true
    }
  })
}

/** @param {number} position */
function go(position) {
  enter(position)
  focusButton()
}

/** @param {Progress} own */
async function search(own) {
  own.searchedAfter = performs[0]?.id
  for (const wanted of STEPS[own.position].wants) own.draft ??= await guess(wanted, leader() ?? app.node)
}

function refresh() {
  const own = visit
  if (!own) return
  const { tasks, wants, obstacle } = STEPS[own.position]
  if (own.ready && !obstacle?.()) {
    // The user may have ended the fault, or an election may have changed its meaning.
    if (
      own.done > 0 &&
      tasks[own.done]?.performs &&
      !own.busy &&
      !own.call?.busy &&
      !tasks[own.done - 1].isDone(own)
    )
      own.done -= 1
    for (const task of tasks.slice(own.done)) {
      if (!task.isDone(own)) break
      own.done += 1
      own.seen = new Set(performs)
    }
    if (own.done === tasks.length) finished.add(own.position)
    // Another call has changed the state, or has shown which arguments a method takes.
    else if (
      wants.length > 0 &&
      !own.busy &&
      tasks[own.done].performs &&
      own.searchedAfter !== performs[0]?.id &&
      !performs[0].busy
    ) {
      own.draft = null
      attempt(own, () => search(own))
    }
  }
  draw()
}

/** Returns the label and the effect of the main button. @param {Progress} own @returns {[string, (() => unknown) | null]} */
function mainButton(own) {
  const { tasks, obstacle } = STEPS[own.position]
  const task = tasks[own.done]
  if (!task || (own.ready && obstacle?.()))
    return own.position === STEPS.length - 1
      ? ['Finish', close]
      : ['Next step', () => enter(own.position + 1)]
  if (!own.ready) return ['Preparing…', null]
  if (!task.run) return ['Waiting…', null]
  if (own.busy || own.call?.busy) return [task.label, null]
  if (task.performs && !own.draft && own.problem) return ['Try again', () => attempt(own, () => search(own))]
  if (task.performs && !own.draft) return ['Open the form', () => update({ drawer: true })]
  if (leader() === null && !app.cluster?.groups && app.cluster?.nodes.every(({ up }) => up))
    return ['Waiting for a leader…', null]
  return [
    task.label,
    () =>
      attempt(own, () => {
        const running = Promise.resolve(task.run?.(own))
        if (!task.performs) pending = running
        return running
      }),
  ]
}

/** @param {Progress} own */
function evidence(own) {
  const { tasks, wants, obstacle, keepsFaults } = STEPS[own.position]
  const blocked = own.ready && obstacle?.()
  if (blocked) return notice('warn', blocked)
  if (own.call)
    return [
      h(
        'p',
        null,
        draftLine(own.call.draft, 60),
        keepsFaults && h('span', { class: 'muted' }, ' with the id ', code(own.call.id)),
      ),
      stageList(own.call),
    ]
  if (!tasks.some((task) => task.performs)) return null
  if (own.draft)
    return [
      draftLine(own.draft, 60),
      muted(
        'The tour found this call by dry runs of your code. The button really performs it. You can also use the Perform form.',
      ),
    ]
  if (own.busy) return muted('Looking for a suitable call, by dry runs…')
  return wants.includes('action')
    ? notice(
        'warn',
        'The tour cannot guess arguments that your code accepts. Perform a call in the form: the tour notices it, and uses it in later steps.',
      )
    : notice(
        'warn',
        'Your code rejected none of the calls that the tour tried. Perform one that it rejects, or skip this step. A mutation rejects like this: ',
        code("if (!text) reject('a text is required')"),
      )
}

function draw() {
  const own = visit
  if (!own) return
  const { position, done } = own
  const { title, text, tasks, lesson } = STEPS[position]
  const [label, effect] = mainButton(own)
  const isComplete = done === tasks.length
  patch(
    panel,
    h(
      'div',
      { class: 'tour-head' },
      h(
        'h2',
        { 'aria-live': 'polite', 'aria-atomic': true },
        h('span', { class: 'muted' }, `Step ${position + 1} of ${STEPS.length} `),
        title,
      ),
      h(
        'div',
        { class: 'tour-dots', role: 'group', 'aria-label': 'Steps' },
        STEPS.map((step, to) =>
          button(to + 1, () => go(to), {
            class: finished.has(to) ? 'ok' : 'plain',
            title: step.title,
            'data-key': `step ${to}`,
            'aria-current': to === position ? 'step' : null,
            'aria-label': `Step ${to + 1}${finished.has(to) ? ', done' : ''}: ${step.title}`,
          }),
        ),
      ),
      iconButton('close', 'End the tour', close, { 'data-key': 'end' }),
    ),
    h('p', { class: 'tour-text' }, ...text()),
    h(
      'div',
      { class: 'tour-tasks' },
      h(
        'ol',
        { 'aria-label': 'Tasks' },
        tasks.map((task, number) => {
          // The cluster does not wait for the user's earlier tasks.
          const isDone = number < done || (done > 0 && !task.run && task.isDone(own))
          return h(
            'li',
            { class: isDone ? 'is-done' : number === done ? 'is-next' : null },
            task.label,
            isDone ? h('span', { class: 'sr-only' }, ' (done)') : null,
          )
        }),
      ),
      h(
        'div',
        { class: 'row' },
        button(label, () => visit && mainButton(visit)[1]?.(), {
          class: 'primary',
          'data-key': 'go',
          'aria-disabled': !effect,
        }),
        !isComplete &&
          label !== 'Next step' &&
          position < STEPS.length - 1 &&
          button('Skip', () => go(position + 1), { class: 'quiet', 'data-key': `skip ${position}` }),
      ),
    ),
    h(
      'div',
      { class: 'tour-evidence', 'aria-live': 'polite' },
      own.problem ? failure(own.problem) : null,
      evidence(own),
    ),
    h('div', { class: 'tour-lesson', role: 'status' }, isComplete && notice('ok', lesson(own))),
  )

  // In a low window the tour scrolls: to the prose of a new step, and then to each new result.
  const results = done + (own.call?.stages.length ?? 0)
  if (own.ready && results !== own.results)
    panel.scrollTop = own.results === undefined ? 0 : panel.scrollHeight
  if (own.ready) own.results = results
}
