// The State tab: the tree or the results of a search, beside the selected value and the watched paths.

import { poll } from './api.js'
import { MOMENT, app, moment, subscribe, update } from './app.js'
import {
  announce,
  badge,
  button,
  code,
  debounce,
  empty,
  form,
  h,
  icon,
  input,
  link,
  muted,
  render,
} from './dom.js'
import { createEditor } from './editor.js'
import { PAGE, createTree, pathText, preview } from './tree.js'
import { bytes, clip, count, jsonText, plural, shortIds, spaced } from './values.js'
import { mountWatches } from './watch.js'

/** @typedef {import('./tree.js').Outline} Outline */

/** @param {string} text @param {string} what */
async function copy(text, what) {
  let isCopied = await navigator.clipboard?.writeText(text).then(
    () => true,
    () => false,
  )
  if (!isCopied) {
    // A page on plain HTTP has no `navigator.clipboard`, except on this machine.
    const focused = document.activeElement
    const area = h('textarea', { class: 'sr-only' }, text)
    document.body.append(area)
    area.select()
    isCopied = document.execCommand('copy')
    area.remove()
    if (focused instanceof HTMLElement) focused.focus()
  }
  announce(
    isCopied
      ? `Copied the ${what}.`
      : `The browser refused to copy the ${what}. Select the text, and copy it by hand.`,
  )
}

/** Indents JSON text, which may be cut. Unlike parsing, this keeps every number and the order of keys. @param {string} text */
function indented(text) {
  let depth = 0
  const line = () => `\n${'  '.repeat(depth)}`
  return text.replace(/"(?:[^"\\]|\\.)*"?|\[(?:[\w.,+-]|"\w{0,11}")*\]|\{\}|[[\]{},:]/g, (token) => {
    if (token === '{' || token === '[') return ((depth += 1), token + line())
    if (token === '}' || token === ']') return ((depth -= 1), line() + token)
    return token === ',' ? token + line() : spaced(token)
  })
}

/** @param {HTMLElement} root */
export function mount(root) {
  /** @type {string[]} */
  let selected = []
  /** The last answer for each question, while the state stays the same. @type {Map<string, any>} */
  let answers = new Map()
  let answered = ''
  /** The state on the screen. @type {{at: ReturnType<typeof moment>, since: number, isLive: boolean} | null} */
  let shown = null
  let keepsIndex = false

  /** Loads more of the state on the screen. The node has it cached, whereas a newer one may take long to write. */
  function loadMore() {
    keepsIndex = true
    refresh()
  }

  const tree = createTree('State', loadMore, (path) => {
    selected = path
    update({ path })
    loadMore()
  })
  const editor = createEditor(() => refresh())
  const search = input({
    type: 'search',
    class: 'grow',
    placeholder: 'Search keys and values',
    'aria-label': 'Search the state',
    oninput: debounce(loadMore, 250),
  })
  const errors = h('div', { class: 'errors' })
  const matches = h('div', { class: 'matches' })
  const where = h('span', { class: 'muted' })
  const title = h('h2')
  const tools = h('div', { class: 'row' })
  const value = h('div', { class: 'stack' })
  const watches = h('div', { class: 'stack' })
  const start = input({ type: 'number', min: 0, required: true, class: 'mono position' })
  const paging = form(
    { class: 'row', hidden: true },
    () => tree.turn(selected, start.valueAsNumber),
    h('label', { class: 'row muted' }, 'List from entry', start),
    h('button', null, 'Go'),
  )
  const inspector = h('div', { class: 'stack' }, title, editor.tools, tools, paging, value)
  const watching = mountWatches(watches, () => refresh())

  root.classList.add('split', 'stacks')
  root.append(
    h(
      'div',
      { class: 'primary-pane' },
      h('div', { class: 'row toolbar' }, search, where),
      errors,
      h('div', { class: 'scroll grow' }, tree.element, matches),
    ),
    h(
      'section',
      { class: 'pane', 'aria-label': 'Selected value and watches' },
      h('div', { class: 'pane-body stack' }, editor.element, inspector, watches),
    ),
  )

  /** @param {string[]} path @param {{value: Outline | null, count: number}} answer */
  function showValue(path, { value: outline, count: children }) {
    const name = pathText(path)
    const isCollection = outline?.kind === 'object' || outline?.kind === 'array'
    render(title, name, () => code(shortIds(name)))
    render(tools, [name, outline], () => [
      button([icon('eye'), 'Watch'], () => watching.add(path), { 'data-key': 'watch' }),
      button([icon('copy'), 'Copy path'], () => copy(name, 'path'), { 'data-key': 'path' }),
      outline?.whole &&
        button([icon('copy'), 'Copy value'], () => copy(indented(outline.text), 'value'), {
          'data-key': 'value',
        }),
    ])
    editor.select(path, outline)
    paging.hidden = children <= PAGE
    start.max = String(children - 1)
    render(value, [outline, children], () =>
      !outline
        ? muted('This state has no value at this path.')
        : [
            h(
              'div',
              { class: 'row muted' },
              badge(outline.kind),
              isCollection && `${plural(children, outline.kind === 'array' ? 'item' : 'key')} · `,
              bytes(outline.bytes),
            ),
            h(
              'pre',
              {
                class: 'block scroll value-text',
                tabindex: 0,
                role: 'group',
                'aria-label': 'Value',
                'data-key': 'text',
              },
              jsonText(clip(indented(outline.text), 8000)),
            ),
            !outline.whole &&
              muted(
                'The value is too large to copy here. Open its parts in the tree, or use ',
                code('conflux state'),
                '.',
              ),
          ],
    )
  }

  /** @param {string} text @param {{matches: {path: string[], value: Outline}[], more: boolean}} answer */
  function showMatches(text, answer) {
    render(matches, [text, answer.matches, answer.more], () =>
      answer.matches.length === 0
        ? empty('No match', `No key or value contains “${text}”.`)
        : [
            muted(
              answer.more
                ? `The first ${count(answer.matches.length)} matches`
                : `${count(answer.matches.length)} found`,
            ),
            answer.matches.map(({ path, value: outline }) =>
              button(
                [code(shortIds(pathText(path))), ' ', preview(outline)],
                () => {
                  search.value = ''
                  tree.reveal(path)
                },
                { class: 'quiet', 'data-key': pathText(path) },
              ),
            ),
          ],
    )
  }

  /** @param {import('./api.js').Api} api */
  async function load(api) {
    const text = search.value.trim()
    const path = selected
    const at = moment()
    // The live state has no fixed index, because a busy node may forget an index before the request arrives.
    const last = answers.values().next().value?.index
    const isLive = at.index === null
    if (
      isLive &&
      (last === app.reach?.last || (keepsIndex && shown?.isLive && last >= (app.reach?.first ?? 0)))
    )
      at.index = last ?? null
    keepsIndex = false
    const stamp = () => JSON.stringify([app.node, app.epoch, at])
    const previous = stamp() === answered ? answers : null
    const current = new Map()
    /** @param {string} route @param {object} query */
    async function ask(route, query) {
      const key = JSON.stringify(query)
      const answer = previous?.get(key) ?? (await api.post(route, { at, ...query }))
      current.set(key, answer)
      at.index = answer.index
      return answer
    }
    try {
      if (text) showMatches(text, await ask('/inspect/search', { text }))
      else {
        // A revealed match takes the focus, which a hidden tree cannot.
        if (!matches.hidden) tree.element.hidden = false
        at.index = await tree.load(api, at)
      }
      showValue(path, await ask('/inspect/tree', { path, limit: 1 }))
    } catch (error) {
      // The previous state must not pass for the requested one.
      if (!app.offline) tree.element.hidden = matches.hidden = inspector.hidden = where.hidden = true
      throw error
    }
    answers = current
    answered = stamp()
    tree.element.hidden = text !== ''
    matches.hidden = text === ''
    inspector.hidden = where.hidden = false
    shown = {
      at,
      isLive,
      since: shown?.at.index === at.index && at.index !== app.reach?.last ? shown.since : performance.now(),
    }
    showWhere()
    await watching.load(api)
  }

  function showWhere() {
    if (shown === null) return
    const { at, isLive, since } = shown
    if (at.index === app.reach?.last) shown.since = performance.now()
    const behind = isLive && performance.now() - since > 3000 ? (app.reach?.last ?? 0) - (at.index ?? 0) : 0
    render(where, [at, behind], () => [
      at.room !== null && `Room ${at.room} · `,
      `${at.what_if.length > 0 ? 'What-if state' : 'State'} at index ${at.index}`,
      behind > 0 && [
        `, ${plural(behind, 'action')} behind, to spare the node. `,
        link('Refresh', () => refresh(), 'refresh'),
      ],
    ])
  }

  subscribe(['reach'], showWhere)
  subscribe(['node', 'epoch'], () => (shown = null))

  const refresh = poll(root, load, { every: 500, on: MOMENT, errors })

  // A row of the grid or a link selects a path from outside.
  subscribe(['path'], () => {
    if (JSON.stringify(app.path) === JSON.stringify(selected)) return
    search.value = ''
    tree.reveal(app.path)
    // The state on the screen may be older than that row.
    keepsIndex = false
  })
}
