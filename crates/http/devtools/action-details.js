// The details of one call: its difference, its action, and the states around it.

import { poll } from './api.js'
import { app, editAction, may, reachableNodes, showFailure, subscribe, travel } from './app.js'
import {
  button,
  code,
  facts,
  failure,
  field,
  fill,
  form,
  h,
  icon,
  iconButton,
  link,
  muted,
  notice,
  render,
  table,
} from './dom.js'
import { undoButton } from './edit-undo.js'
import { callerLink, roomLink } from './filters.js'
import { advances, callerOf, outcomeBadge } from './log-entry.js'
import { editOf, emptiesSchedule, isMutation, isOfState, scheduleChanges, scheduled } from './mutation.js'
import { createTree } from './tree.js'
import {
  claimsText,
  clip,
  dateTime,
  differences,
  duration,
  json,
  jsonBlock,
  parseAction,
  pretty,
} from './values.js'

/** @typedef {import('./app.js').Call} Call */

/** @param {string} title @param {import('./dom.js').Child[]} children */
const part = (title, ...children) => h('div', { class: 'part' }, h('h3', null, title), ...children)

/** Any number of calls without an action may follow the action at an index. @param {import('./api.js').Api} api @param {number} index @returns {Promise<Call>} */
async function findCall(api, index) {
  for (let before, limit = 20; ; limit = 1000) {
    /** @type {{calls: Call[], more: boolean, next: string}} */
    const page = await api.get('/inspect/log', { query: { index, before, limit } })
    const call = page.calls.find((one) => one.index === index && advances(one))
    if (call) return call
    if (!page.more || page.calls[0]?.index < index)
      throw new Error(
        `This node does not retain the call at index ${index}. Another node may have it.${app.reach?.on_disk ? '' : ' --history keeps more calls.'}`,
      )
    before = page.next
  }
}

/** Only the node that decided a call has its duration and output. @param {import('./api.js').Api} api @param {Call} call @returns {Promise<Call | undefined>} */
async function findNotes(api, call) {
  if (call.duration_us !== undefined) return call
  const query = { index: call.index, method: call.method, limit: 100 }
  const pages = await Promise.allSettled(
    reachableNodes()
      .filter((node) => node !== app.node)
      .map((node) => api.get('/inspect/log', { node, query })),
  )
  return pages
    .flatMap((page) => (page.status === 'fulfilled' ? page.value.calls : []))
    .find((one) => one.id === call.id && one.duration_us !== undefined)
}

/** @param {Call | undefined} noted */
const runOf = (noted) =>
  part(
    'Run',
    noted?.duration_us === undefined
      ? muted(
          'Only the node that was the leader has the duration and the console’s output, and only for recent calls.',
        )
      : [
          muted(`It took ${duration(noted.duration_us / 1000)} on the leader.`),
          noted.console && h('pre', { class: 'block console' }, noted.console.join('\n')),
        ],
  )

/** @param {Call} call */
function argumentsOf(call) {
  if (call.args) return call.args.length > 0 && part('Arguments', jsonBlock(call.args))
  if (call.outcome === 'upgrade') return null
  const isUnaudited = call.method === null || (may('admin') && app.reach?.audit === false)
  const reason = isUnaudited
    ? ['Arguments are recorded only with ', code('--audit'), '.']
    : may('admin')
      ? 'The arguments were too large to record.'
      : ['Only the role ', code('admin'), ' sees arguments and claims.']
  return part('Arguments', muted(reason))
}

/** Lists the timers and effects that a patch sets or ends. @param {import('./mutation.js').Operation[]} patch @param {string} title */
function scheduleOf(patch, title) {
  const changes = scheduleChanges(patch)
  const isEmptied = emptiesSchedule(patch)
  if (changes.length === 0 && !isEmptied) return null
  const rows = changes.slice(0, 100).map((change) => [change.kind, code(change.id), scheduled(change)])
  return part(
    title,
    rows.length > 0 && table(title, ['Kind', 'Id', 'Call and time'], rows),
    changes.length > rows.length && muted(`These are the first ${rows.length}.`),
    isEmptied && muted('The room’s last timer, effect or job has ended.'),
  )
}

/**
 * @param {unknown} action
 * @param {string} place is appended to the titles
 * @param {boolean} [showsResult]
 */
function actionParts(action, place, showsResult = true) {
  if (!isMutation(action)) return part(`Action${place}`, jsonBlock(action))
  return [
    action.result !== undefined && showsResult && part(`Result${place}`, jsonBlock(action.result)),
    scheduleOf(action.patch, `Timers and effects${place}`),
    h('details', null, h('summary', null, `The action as JSON${place}`), jsonBlock(action)),
  ]
}

/** Returns the buttons and the editor of the what-if, and a function that updates them. @param {Call} call */
function editor(call) {
  const { index } = call
  const edit = () => app.edits.find((one) => one.index === index)
  const text = h('textarea', { rows: 6, spellcheck: 'false' })
  const problem = h('div')
  const state = h('div')
  /** @param {boolean} isOpen */
  function setOpen(isOpen) {
    editing.hidden = !isOpen
    opener.ariaExpanded = String(isOpen)
    text.value = pretty(edit()?.action ?? (call.parts ? { parts: call.parts } : call.action))
    fill(problem)
    ;(isOpen ? text : opener).focus()
  }
  function apply() {
    try {
      editAction(index, parseAction(text.value))
      setOpen(false)
    } catch (error) {
      fill(problem, failure(error))
    }
  }
  const there = button([icon('clock'), 'Travel here'], () => travel(app.index === index ? null : index))
  const skip = button([icon('skip'), 'Leave out'], () =>
    editAction(index, edit()?.action === null ? undefined : null),
  )
  const opener = button([icon('edit'), 'Edit'], () => setOpen(Boolean(editing.hidden)), {
    'aria-expanded': false,
  })
  const editing = form(
    { class: 'stack', hidden: true },
    apply,
    field('Action to apply instead', text),
    problem,
    h(
      'div',
      { class: 'row' },
      h('button', { class: 'primary' }, 'Apply to a copy'),
      button('Cancel', () => setOpen(false)),
    ),
  )
  function show() {
    const instead = edit()?.action
    there.ariaPressed = String(app.index === index)
    skip.ariaPressed = String(instead === null)
    render(
      state,
      [instead, app.edits.length > 0],
      () =>
        app.edits.length > 0 &&
        notice(
          'what-if',
          instead === undefined
            ? null
            : instead === null
              ? 'The what-if leaves this action out. '
              : ['The what-if applies ', json(instead), ' instead. '],
          'These details show what really happened.',
        ),
    )
  }
  return {
    show,
    elements: [
      h('div', { class: 'row' }, there, call.outcome === 'action' && [skip, may('admin') && opener]),
      editing,
      state,
    ],
  }
}

/**
 * Returns a function that shows a call, the action at an index, or nothing.
 *
 * @param {HTMLElement} root @param {() => void} close
 */
export function mountDetails(root, close) {
  /** @type {Call | number | null} */
  let shown = null
  /** @type {ReturnType<typeof editor> | null} */
  let controls = null
  let compared = ''
  /** The call whose run is shown. @type {Call | null} */
  let noted = null

  const title = h('h2', { class: 'row grow' })
  const errors = h('div')
  const top = h('div', { class: 'stack' })
  const run = h('div')
  const diff = h('div', { class: 'stack' })
  const rest = h('div', { class: 'stack' })
  const trees = ['State before', 'State after'].map((label) => createTree(label, () => refresh()))
  const states = h(
    'div',
    { class: 'stack' },
    part('State before', trees[0].element),
    part('State after', trees[1].element),
  )
  root.append(
    h('div', { class: 'row pane-title' }, title, iconButton('close', 'Close the details', close)),
    h(
      'div',
      { class: 'pane-body stack', tabindex: 0, role: 'group', 'aria-label': 'Details' },
      top,
      errors,
      run,
      diff,
      rest,
      states,
    ),
  )
  root.addEventListener(
    'keydown',
    (event) => event.key === 'Escape' && !(event.target instanceof HTMLTextAreaElement) && close(),
  )

  /** @param {Call} call */
  function describe(call) {
    const failureId = call.failure_id
    const edit = editOf(call)
    controls = advances(call) ? editor(call) : null
    controls?.show()
    fill(
      title,
      advances(call) && h('span', { class: 'muted' }, call.index),
      call.method !== null && code(clip(call.method, 60)),
      outcomeBadge(call),
    )
    fill(
      top,
      controls?.elements,
      facts([
        ['Time', dateTime(call.time_ms)],
        ['Room', call.room !== null && roomLink(call.room)],
        ['Called in', call.from !== undefined && roomLink(call.from)],
        ['Caller', call.caller === null ? callerOf(call) || null : callerLink(call.caller)],
        [call.outcome === 'upgrade' ? 'By' : 'Node', call.node],
        ['Failure', failureId ? link(code(failureId), () => showFailure(failureId)) : null],
        ['Ran on', !advances(call) && link(`the state at index ${call.index}`, () => travel(call.index))],
      ]),
      call.reason
        ? notice(
            call.outcome === 'failed' ? 'bad' : call.outcome === 'rejected' ? 'warn' : 'info',
            clip(call.reason, 20_000),
          )
        : null,
      edit &&
        notice('info', h('strong', null, 'An operator’s edit. '), 'Reason: ', h('bdi', null, edit.reason)),
      edit && undoButton(call),
      call.outcome === 'nothing' && muted('The call was accepted, and did not change the state.'),
    )
    fill(
      rest,
      call.parts
        ? call.parts.map(({ room, action }) => actionParts(action, ` in room ${room}`))
        : call.outcome === 'action' && actionParts(call.action, '', edit === null),
      typeof call.rejection === 'object' &&
        call.rejection !== null &&
        part('Rejection', jsonBlock(call.rejection)),
      argumentsOf(call),
      claimsText(call.claims) !== '' && part('Claims', jsonBlock(call.claims)),
    )
  }

  const refresh = poll(
    root,
    async (api) => {
      if (typeof shown === 'number') {
        const found = await findCall(api, shown)
        if (shown === found.index) show(found)
        return
      }
      const call = shown
      if (call && call.method !== null && noted !== call) {
        const found = await findNotes(api, call)
        if (shown !== call) return
        fill(run, runOf(found))
        noted = call
      }
      if (!call || !advances(call)) return
      const [from, to] = [call.index - 1, call.index].map((index) => ({
        index,
        room: call.room ?? app.room,
        what_if: [],
      }))
      const stamp = JSON.stringify([app.node, app.epoch, to])
      if (compared !== stamp) {
        fill(diff)
        states.hidden = true
        compared = ''
        const rooms = call.parts?.map(({ room }) => room) ?? [to.room]
        const answers = await Promise.all(
          rooms.map((room) => api.post('/inspect/diff', { from: { ...from, room }, to: { ...to, room } })),
        )
        if (shown !== call) return
        fill(
          diff,
          answers.map((answer, nth) =>
            part(
              rooms[nth] === null ? 'Difference' : `Difference in the state of room ${rooms[nth]}`,
              differences(answer.differences.filter(isOfState), answer.more),
            ),
          ),
        )
        compared = stamp
      }
      await trees[0].load(api, from)
      await trees[1].load(api, to)
      if (shown === call) states.hidden = false
    },
    { every: Infinity, on: ['room'], errors },
  )
  subscribe(['index', 'edits'], () => controls?.show())

  /** @param {Call | number | null} next */
  function show(next) {
    if (next === shown) return
    shown = next
    compared = ''
    noted = null
    root.hidden = next === null
    states.hidden = true
    for (const element of [top, run, diff, rest]) fill(element)
    if (typeof next === 'number') fill(title, `Action ${next}`)
    else if (next) describe(next)
    refresh()
  }
  return show
}
