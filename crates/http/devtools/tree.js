// A tree of one state. It loads only its open nodes, and one page of the children of each.

import { app } from './app.js'
import { arrange, fill, h, icon, movedTo } from './dom.js'
import { bytes, count, jsonText, shortIds, spaced } from './values.js'

/** @typedef {{key: string, kind: string, bytes: number, text: string, whole: boolean}} Outline */
/** @typedef {{value: Outline | null, count: number, children: Outline[], offset: number}} Branch */

/**
 * @typedef {object} Item A row: a value, or a link to another page of its parent.
 * @property {string} id
 * @property {string[]} path For a link, that of the parent.
 * @property {number} level
 * @property {Outline} [value]
 * @property {Branch} [branch] Present if the value is open.
 * @property {[number, number]} [position] The position among the siblings, and their number.
 * @property {{offset: number, label: string}} [page]
 */

export const PAGE = 100

/** @param {string[]} path */
const idOf = (path) => JSON.stringify(path)

/** @param {Outline | undefined} value */
const canOpen = (value) => !!value && (value.kind === 'object' || value.kind === 'array') && value.bytes > 2

/** @param {string} key */
const step = (key) =>
  /^[A-Za-z_$][\w$]*$/.test(key)
    ? `.${key}`
    : /^(0|[1-9]\d*)$/.test(key)
      ? `[${key}]`
      : `[${JSON.stringify(key)}]`

/** Writes a path in JavaScript notation. @param {string[]} path */
export const pathText = (path) => `state${path.map(step).join('')}`

/** @param {Outline} value */
export const preview = (value) =>
  jsonText(shortIds(spaced(value.text.slice(0, 200))) + (value.whole && value.text.length <= 200 ? '' : '…'))

/** @param {Item} item */
function contents({ value, branch, page, path }) {
  if (!value) return h('span', { class: 'more' }, page?.label)
  const size = branch && (value.kind === 'array' ? `[${count(branch.count)}]` : `{${count(branch.count)}}`)
  return [
    h('span', { class: 'twisty' }, canOpen(value) && icon('forward')),
    h(
      'code',
      { class: 'key', title: path.at(-1) },
      path.length === 0 ? 'state' : shortIds(path.at(-1) || '""'),
    ),
    ' ',
    h('span', { class: 'value' }, size ? h('code', { class: 'muted' }, size) : preview(value)),
    ' ',
    value.bytes >= 1000 && h('span', { class: 'size' }, bytes(value.bytes)),
  ]
}

/**
 * @param {string} label
 * @param {() => void} reload Must cause a call of `load`.
 * @param {(path: string[]) => void} [onSelect]
 */
export function createTree(label, reload, onSelect) {
  /** The offset of each open node. */
  const open = new Map([[idOf([]), 0]])
  /** The answers for the state of the last load. @type {Map<string, Branch>} */
  let cache = new Map()
  let cached = ''
  /** @type {Item[]} */
  let items = []
  /** @type {Map<string, {row: HTMLElement, stamp: string}>} */
  let rows = new Map()
  let active = idOf([])
  /** A path that is shown even outside the pages of its ancestors. @type {string[]} */
  let revealed = []
  let wantsFocus = false

  const element = h('div', { role: 'tree', class: 'tree', 'aria-label': label, onkeydown, onclick })

  /** Loads the open nodes, all at one index. Returns that index. @param {import('./api.js').Api} api @param {import('./app.js').Moment} moment */
  async function load(api, moment) {
    const at = { ...moment }
    const stamp = () => JSON.stringify([app.node, app.epoch, at])
    /** @type {Map<string, Branch>} */
    const used = new Map()
    /** @type {Item[]} */
    const found = []

    /** @param {string[]} path @param {number} offset @param {Outline} [known] @returns {Promise<Branch>} */
    async function branchAt(path, offset, known) {
      const key = `${offset} ${idOf(path)}`
      let branch = cache.get(key)
      const isCurrent =
        (at.index !== null && cached === stamp()) || (known?.whole && branch?.value?.text === known.text)
      if (!branch || !isCurrent) {
        const answer = await api.post('/inspect/tree', { at, path, offset, limit: PAGE })
        at.index = answer.index
        if (offset > 0 && offset >= answer.count)
          return branchAt(path, Math.max(0, Math.ceil(answer.count / PAGE) - 1) * PAGE)
        branch = { value: answer.value, count: answer.count, children: answer.children, offset }
      }
      used.set(key, branch)
      return branch
    }

    /** @param {string[]} path @param {Outline} [known] @param {[number, number]} [position] */
    async function visit(path, known, position) {
      const id = idOf(path)
      const level = path.length + 1
      const isOpen = open.has(id)
      const branch =
        !known || (isOpen && canOpen(known)) ? await branchAt(path, open.get(id) ?? 0, known) : undefined
      const value = known ?? branch?.value
      if (!value) return
      if (!branch || !isOpen || !canOpen(value)) return void found.push({ id, path, level, value, position })
      found.push({ id, path, level, value, position, branch })
      const { offset, children, count: total } = branch
      /** @param {string} kind @param {number} to @param {string} text */
      const pager = (kind, to, text) =>
        found.push({ id: `${id} ${kind}`, path, level: level + 1, page: { offset: to, label: text } })
      const extra = idOf(revealed.slice(0, path.length)) === id ? revealed[path.length] : undefined
      if (extra !== undefined && !children.some(({ key }) => key === extra)) await visit([...path, extra])
      if (offset > 0)
        pager(
          'previous',
          Math.max(0, offset - PAGE),
          `Previous ${Math.min(PAGE, offset)} (${count(offset)} before)`,
        )
      for (const [nth, child] of children.entries())
        await visit([...path, child.key], child, [offset + nth + 1, total])
      const left = total - offset - children.length
      if (left > 0)
        pager('next', offset + children.length, `Next ${Math.min(PAGE, left)} (${count(left)} more)`)
    }

    await visit([])
    cache = used
    cached = stamp()
    items = found
    show()
    return /** @type {number} */ (at.index)
  }

  function show() {
    const hadFocus = element.contains(document.activeElement)
    rows = new Map(
      items.map((item) => {
        const before = rows.get(item.id)
        const row = before?.row ?? h('div', { role: 'treeitem', 'aria-level': item.level })
        const stamp = JSON.stringify([
          item.branch?.count ?? item.value?.text.slice(0, 201),
          item.value?.bytes,
          item.page,
        ])
        if (stamp !== before?.stamp) fill(row, contents(item))
        row.style.setProperty('--level', String(item.level - 1))
        row.ariaExpanded = canOpen(item.value) ? String(!!item.branch) : null
        ;[row.ariaPosInSet, row.ariaSetSize] = item.position?.map(String) ?? [null, null]
        return [item.id, { row, stamp }]
      }),
    )
    arrange(
      element,
      [...rows.values()].map(({ row }) => row),
    )
    // If the active row is gone, its nearest ancestor takes the focus.
    const shown = rows.has(active)
      ? active
      : items.findLast(({ id, value }) => value && active.startsWith(id.slice(0, -1)))?.id
    for (const [id, { row }] of rows) {
      row.tabIndex = id === shown ? 0 : -1
      row.ariaSelected = String(id === active && !!onSelect)
    }
    const isLost = hadFocus && !element.contains(document.activeElement)
    if (isLost || (wantsFocus && rows.has(active)))
      rows.get(shown ?? '')?.row.focus({ preventScroll: !wantsFocus })
    if (rows.has(active)) wantsFocus = false
  }

  /** @param {Item | undefined} item */
  function activate(item) {
    if (!item) return
    active = item.id
    wantsFocus = true
    show()
    if (item.value) onSelect?.(item.path)
  }

  /** Opens a node at a page. @param {string[]} path @param {number} offset */
  function turn(path, offset) {
    open.set(idOf(path), offset)
    if (revealed.length > path.length) revealed = []
    reload()
  }

  /** @param {Item} item */
  function toggle(item) {
    if (item.page) return turn(item.path, item.page.offset)
    if (!canOpen(item.value)) return
    if (!open.delete(item.id)) open.set(item.id, 0)
    reload()
  }

  /** @param {MouseEvent} event */
  function onclick(event) {
    const item = items.find(({ id }) => rows.get(id)?.row === event.target)
    if (!item) return
    // The first click on an open node only selects it, unless it hits the arrow.
    const arrow = rows.get(item.id)?.row.firstElementChild?.getBoundingClientRect()
    const onlySelects = onSelect && item.branch && item.id !== active && event.clientX > (arrow?.right ?? 0)
    activate(item)
    if (!onlySelects) toggle(item)
  }

  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    const at = items.findIndex(({ id }) => rows.get(id)?.row === event.target)
    const item = items[at]
    if (!item || event.altKey || event.ctrlKey || event.metaKey) return
    const { key } = event
    const next = movedTo(items, at, key)
    if (next) activate(next)
    else if (key === 'ArrowRight' && item.branch) activate(items[at + 1])
    else if (key === 'ArrowLeft' && !item.branch)
      activate(items.slice(0, at).findLast(({ level }) => level < item.level))
    else if (['ArrowRight', 'ArrowLeft', 'Enter', ' '].includes(key)) toggle(item)
    else return
    event.preventDefault()
  }

  /** Opens the ancestors of a path, and selects it. @param {string[]} path */
  function reveal(path) {
    for (const depth of path.keys())
      if (!open.has(idOf(path.slice(0, depth)))) open.set(idOf(path.slice(0, depth)), 0)
    revealed = path
    active = idOf(path)
    wantsFocus = true
    onSelect?.(path)
    reload()
  }

  return { element, load, reveal, turn }
}
