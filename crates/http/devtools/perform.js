// The Perform drawer: a form for dry runs and real calls, and the recent calls of this page.
// main.js shows it only if the role may perform.

import { ACCOUNT_KIND } from './accounts.js'
import { poll, post } from './api.js'
import { MOMENT, app, hasRooms, isLive, kindOfRoom, moment, subscribe } from './app.js'
import { argumentFields, signatureOf } from './arguments-form.js'
import {
  badge,
  button,
  code,
  failure,
  field,
  fill,
  form,
  h,
  input,
  muted,
  notice,
  offer,
  patch,
  render,
} from './dom.js'
import { isMutation, isOfState, mutationLine } from './mutation.js'
import {
  TONES,
  askAgain,
  draftLine,
  isOpen,
  perform,
  performs,
  sendAgain,
  stageList,
  stageOf,
  watchPerforms,
} from './performs.js'
import { claimsText, count, differences, jsonBlock, oneLine, parseArguments, parseClaims } from './values.js'

/** @typedef {import('./performs.js').Draft} Draft */

/** The same call within this time is a double click, or a key that is held down. */
const REPEAT_MS = 500

/** Marks an error of `parse` as caused by a field. @template T @param {HTMLElement} control @param {() => T} parse */
function checked(control, parse) {
  try {
    return parse()
  } catch (error) {
    throw Object.assign(/** @type {Error} */ (error), { cause: control })
  }
}

/** @param {import('./performs.js').Perform} call */
const stageBadge = (call) => badge(stageOf(call), TONES[stageOf(call)])

/** @param {Draft} draft @param {any} answer @param {boolean} whatIf */
function dryResult(
  draft,
  { index, outcome, action, reason, rejection, differences: changes, changed_rooms: rooms },
  whatIf,
) {
  const tone = outcome === 'rejected' ? 'warn' : outcome === 'failed' ? 'bad' : 'ok'
  const verdict =
    { action: 'would be accepted', nothing: 'would do nothing', rejected: 'would be rejected' }[
      String(outcome)
    ] ?? 'would fail'
  return h(
    'section',
    { class: 'card dry-run' },
    h('h3', { class: 'row' }, 'Dry run', badge(verdict, tone)),
    draftLine(draft),
    tone !== 'ok' && notice(tone, reason),
    typeof rejection === 'object' && rejection !== null && jsonBlock(rejection),
    outcome === 'action' && [
      !rooms && (isMutation(action) ? h('p', null, mutationLine(action, changes)) : jsonBlock(action)),
      differences(changes.filter(isOfState), changes.length >= 100),
      rooms && jsonBlock(action),
    ],
    muted(
      `On the state at index ${count(index)}${whatIf ? ' of the what-if' : ''}. Nothing was committed. A real call has its own time and random numbers.`,
    ),
  )
}

/** @param {HTMLElement} root */
export function mount(root) {
  const method = h('select', { class: 'mono' })
  const node = h('select')
  const args = h('textarea', {
    rows: 2,
    spellcheck: 'false',
    autocapitalize: 'off',
    placeholder: '"text", 1, { key: true }',
  })
  const room = input()
  const caller = input({ placeholder: 'none: an operator' })
  const claims = input({ class: 'mono', placeholder: '{ role: "admin" }' })
  const argsField = field('Arguments', args, 'Between commas. Quotes are optional.')
  const typedArgs = h('div', { class: 'stack arguments', role: 'group', 'aria-label': 'Fields of the call' })
  const modes = ['Form', 'JSON'].map((label) =>
    button(label, () => setJson(label === 'JSON'), { class: 'small' }),
  )
  const modeRow = h(
    'div',
    { class: 'row arguments-mode', role: 'group', 'aria-label': 'Way of entering' },
    modes,
  )
  const roomField = field('Room', room)
  const nodeField = field('Send to node', node)
  const claimsField = field('Claims', claims)
  const errors = h('div')
  const when = h('div')
  const preview = h('div', { class: 'block preview' })
  const result = h('div', { 'aria-live': 'polite' })
  const latest = h('div', { 'aria-live': 'polite' })
  const recent = h('div', { class: 'stack' })
  const target = () => (app.cluster ? node.value : null)
  /** Counts submissions, so that a slow dry run cannot replace a later result. */
  let turn = 0
  let lastReal = { call: '', time: -Infinity }
  /** @type {import('./arguments-form.js').Signatures | null} */
  let signatures = null
  /** The fields of the chosen call, if its arguments are described. @type {ReturnType<typeof argumentFields> | null} */
  let described = null
  /** The fields keep their values while another call is chosen. @type {Map<string, ReturnType<typeof argumentFields> | null>} */
  const forms = new Map()
  let prefersJson = false

  function showArguments() {
    const signature = signatureOf(signatures, method.value, room.value)
    const key = JSON.stringify([method.value, signature])
    if (!forms.has(key)) forms.set(key, signature && argumentFields(signature))
    described = forms.get(key) ?? null
    render(typedArgs, key, () => described?.elements)
    const usesForm = described !== null && !prefersJson
    modeRow.hidden = described === null
    modes[0].ariaPressed = String(usesForm)
    modes[1].ariaPressed = String(!usesForm)
    typedArgs.hidden = !usesForm
    argsField.hidden = usesForm
  }

  const readArguments = () =>
    described !== null && !prefersJson ? described.read() : checked(args, () => parseArguments(args.value))

  /** @param {boolean} isJson */
  function setJson(isJson) {
    try {
      if (isJson && !prefersJson) args.value = oneLine(readArguments()).slice(1, -1)
    } catch {
      // An incomplete form has no JSON, so the earlier text stays.
    }
    prefersJson = isJson
    showPreview()
  }

  /** @param {Draft} draft */
  function isRepeat(draft) {
    const before = lastReal
    lastReal = { call: JSON.stringify(draft), time: performance.now() }
    return lastReal.call === before.call && lastReal.time - before.time < REPEAT_MS
  }

  /** @returns {Draft} @throws an error whose `cause` is the field at fault */
  function read() {
    if (method.value === '') throw new Error('Call: the container has nothing to call.', { cause: method })
    return {
      method: method.value,
      args: readArguments(),
      room: hasRooms() && room.value !== '' ? room.value : null,
      caller: caller.value.trim() || null,
      claims: checked(claims, () => parseClaims(claims.value)),
    }
  }

  function showPreview() {
    showArguments()
    for (const control of root.querySelectorAll('[aria-invalid]')) control.ariaInvalid = null
    try {
      fill(preview, draftLine(read()))
    } catch (error) {
      fill(
        preview,
        h(
          'span',
          { class: 'muted' },
          method.value === '' ? 'Nothing to call' : /** @type {Error} */ (error).message,
        ),
      )
    }
  }

  /** @param {boolean} isReal */
  async function submit(isReal) {
    const own = ++turn
    try {
      const draft = read()
      if (hasRooms() && draft.room === null)
        throw new Error(
          'Room: this container has rooms, so a call needs the name of one. Any new name creates a room.',
          { cause: room },
        )
      if (draft.caller === null && Object.keys(draft.claims).length > 0)
        throw new Error('Caller: claims belong to a user. Enter a caller, or clear the claims.', {
          cause: caller,
        })
      if (isReal) {
        if (isRepeat(draft)) return
        fill(result)
        await perform(draft, target())
        return latest.scrollIntoView({ block: 'nearest' })
      }
      const { room: name, ...call } = draft
      const at = moment({ room: name })
      fill(result, muted('Running…'))
      const answer = await post('/inspect/dry-run', { ...call, at }, { node: target() })
      if (own === turn) fill(result, dryResult(draft, answer, at.what_if.length > 0))
      result.scrollIntoView({ block: 'nearest' })
    } catch (error) {
      if (own === turn) fill(result, failure(error))
      if (error instanceof Error && error.cause instanceof HTMLElement) {
        error.cause.ariaInvalid = 'true'
        error.cause.focus()
      }
    }
  }

  /** @param {Draft} draft */
  function load(draft) {
    prefersJson = true
    method.value = draft.method
    args.value = oneLine(draft.args).slice(1, -1)
    room.value = draft.room ?? ''
    caller.value = draft.caller ?? ''
    claims.value = claimsText(draft.claims)
    showPreview()
    args.focus()
  }

  /** @param {import('./performs.js').Perform} call */
  function progress(call) {
    /** @param {string} label @param {() => unknown} run */
    const tool = (label, run, disabled = false) =>
      button(label, run, { class: 'small', 'data-key': `${label} ${call.id}`, 'aria-disabled': disabled })
    const wasOpen = call.stages.some((stage) => stage.kind === 'unknown')
    const isIdle = call.busy || !isOpen(call)
    return [
      stageList(call),
      h(
        'div',
        { class: 'row' },
        wasOpen && [
          tool('Ask again', () => askAgain(call, target()), isIdle),
          tool('Send again', () => sendAgain(call, target()), isIdle),
        ],
        tool('Copy to the form', () => load(call.draft)),
      ),
      muted(
        'Request id ',
        code(call.id),
        isOpen(call) &&
          '. The cluster performs a call with this id at most once, so it is safe to send again.',
      ),
    ]
  }

  /** The request id of the earlier call whose stages are shown. */
  let expanded = ''
  function showPerforms() {
    const [last, ...earlier] = performs
    patch(
      latest,
      last &&
        h(
          'section',
          { class: 'card last-perform' },
          h('h3', { class: 'row' }, 'Last perform', stageBadge(last)),
          draftLine(last.draft),
          ...progress(last),
        ),
    )
    patch(
      recent,
      earlier.length > 0 && [
        h('h3', null, 'Earlier performs'),
        h(
          'ul',
          { class: 'recent' },
          earlier.map((call) =>
            h(
              'li',
              null,
              button(
                [draftLine(call.draft, 60), stageBadge(call)],
                () => {
                  expanded = expanded === call.id ? '' : call.id
                  showPerforms()
                },
                { class: 'quiet', 'aria-expanded': expanded === call.id, 'data-key': call.id },
              ),
              expanded === call.id && h('div', { class: 'stack' }, ...progress(call)),
            ),
          ),
        ),
      ],
    )
  }

  const real = button('Perform', () => submit(true), {
    class: 'primary',
    title: 'Ctrl+Enter',
    'aria-keyshortcuts': 'Control+Enter',
  })
  const fields = form(
    {
      class: 'stack',
      'aria-label': 'Call',
      oninput: showPreview,
      onkeydown: (event) => {
        if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
        event.preventDefault()
        submit(true)
      },
    },
    () => submit(false),
    h('div', { class: 'pair' }, field('What to call', method), nodeField),
    modeRow,
    typedArgs,
    argsField,
    roomField,
    h('div', { class: 'pair' }, field('Caller', caller), claimsField),
    preview,
    when,
    h('div', { class: 'pair' }, h('button', { type: 'submit' }, 'Dry run'), real),
  )
  root.append(h('div', { class: 'stack perform' }, errors, fields, result, latest, recent))

  subscribe(['cluster'], () => {
    nodeField.hidden = !app.cluster
    offer(node, app.cluster?.nodes.map(({ name }) => name) ?? [])
  })
  subscribe(['node'], () => (node.value = app.node ?? ''))
  subscribe(['vitals'], () => (roomField.hidden = !hasRooms()))
  subscribe(['room'], () => {
    room.value = app.room ?? room.value
    showPreview()
  })
  subscribe(MOMENT, () => {
    const shown = `${app.edits.length > 0 ? 'the what-if' : 'the state'}${app.index === null ? '' : ` at index ${count(app.index)}`}`
    real.textContent = isLive() ? 'Perform' : 'Perform in the present'
    fill(
      when,
      !isLive() &&
        notice(
          app.edits.length > 0 ? 'what-if' : 'warn',
          `A dry run uses ${shown}. `,
          h('strong', null, 'A real perform acts on the present.'),
        ),
    )
  })
  watchPerforms(showPerforms)
  subscribe(['epoch'], () => {
    turn += 1
    fill(result)
    showPerforms()
  })
  poll(
    root,
    async (api) => {
      /** @type {string[]} */
      const present = (await api.get('/methods')).methods
      // A dry run in the past can call a method that an upgrade has since removed. It reports its own errors.
      const past =
        app.index === null && !hasRooms()
          ? null
          : await api.post('/inspect/agendas', { at: { index: app.index }, limit: 0 }).catch(() => null)
      /** @type {import('./app.js').RoomKind[]} */
      const kinds = past?.kinds ?? []
      const own = kinds.filter(({ name }) => name !== ACCOUNT_KIND).flatMap(({ methods }) => methods)
      const before = method.value
      offer(method, kindOfRoom(past)?.methods ?? [...new Set([...own, ...present, ...(past?.methods ?? [])])])
      if (method.value !== before) showPreview()
    },
    { every: 3000, on: ['index', 'room'], errors },
  )
  poll(
    root,
    async (api) => {
      const [own, derived] = await Promise.all([
        api.get('/inspect/signatures'),
        app.cluster && api.get('/dev/contract', { node: null }),
      ])
      const loaded = { ...own, contract: own.contract ?? derived?.contract ?? null }
      if (JSON.stringify(loaded) === JSON.stringify(signatures)) return
      signatures = loaded
      // A form must not replace arguments that the user has already typed.
      prefersJson ||= !argsField.hidden && args.value !== ''
      showPreview()
    },
    { every: 3000 },
  )
}
