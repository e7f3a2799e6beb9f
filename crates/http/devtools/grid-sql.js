// Writes the statements of the grid. Names are quoted, and all values are bound.
//
// A page begins at the values of a row, and not at an offset, for which SQLite would have to sort all earlier rows.

/**
 * @typedef {{name: string, type: string, isHidden?: boolean}} Column
 *
 * @typedef {object} Source A table, or a saved statement.
 * @property {string} name
 * @property {string} sql The text after `from`.
 * @property {Column[]} columns
 * @property {string[]} keys The columns that identify a row. The first is `room`.
 * @property {string[]} path The path of a row's entry, in which `$name` stands for the value of a key.
 *
 * @typedef {[value: unknown, form: number]} Mark The value of a row in one of the sorted columns.
 *
 * @typedef {object} Position
 * @property {string} [sort]
 * @property {boolean} [descending]
 * @property {Record<string, string>} [filters]
 * @property {Mark[]} [beyond] The row after which the page begins, or before which it ends.
 * @property {boolean} [backward] Whether the page is read from its end.
 *
 * @typedef {{sql: string, params: Record<string, unknown>}} Statement
 */

export const PAGE_ROWS = 100

/** The node sends only the start of a longer value. The start is longer than the part that a cell shows. */
const VALUE_BYTES_MAX = 1000
const CUT_LENGTH = 250

/** The forms of a {@link Mark}. A result has a blob as text, a long value only in part, and a large real as a rounded integer. */
const [PLAIN, BLOB, CUT, REAL] = [0, 1, 2, 3]

/** The types to which a value of those forms must be converted back. */
const CASTS = new Map([
  [BLOB, 'blob'],
  [REAL, 'real'],
])

const COMPARISON = /^(<=|>=|!=|<|>|=)\s*(.*)$/s

/** @param {string} name */
export const quoted = (name) => `"${name.replaceAll('"', '""')}"`

/** @param {string[]} names */
const listed = (names) => names.map(quoted).join(', ')

/** @param {Column} column */
export const isNumeric = ({ type }) => type === 'integer' || type === 'real'

/** Collects the parameters of a statement. */
function createBinder() {
  /** @type {Record<string, unknown>} */
  const params = {}
  /** @param {unknown} value */
  function bind(value) {
    const name = `p${Object.keys(params).length}`
    params[name] = value
    return `:${name}`
  }
  return { params, bind }
}

/** @typedef {ReturnType<typeof createBinder>['bind']} Bind */

/**
 * Returns the condition that a column contains a text, in either case.
 *
 * @param {string} name
 * @param {string} text
 * @param {Bind} bind
 */
function containing(name, text, bind) {
  // `like` is faster, but ignores only the case of ASCII letters.
  if (/^\p{ASCII}*$/u.test(text))
    return `${name} like ${bind(`%${text.replace(/[%_\\]/g, '\\$&')}%`)} escape '\\'`
  const pattern = text.replace(/[*?[]|\p{Cased}/gu, (letter) => {
    const upper = letter.toUpperCase()
    // Sigma has two lower cases.
    const cases = [letter, letter.toLowerCase(), upper, ...(upper === 'Σ' ? 'σς' : '')]
    return `[${cases.filter((one) => Array.from(one).length === 1).join('')}]`
  })
  return `${name} glob ${bind(`*${pattern}*`)}`
}

/**
 * @param {Column} column
 * @param {string} filter
 * @param {Bind} bind
 */
function conditionOf(column, filter, bind) {
  const name = quoted(column.name)
  const [, sign, text = filter] = COMPARISON.exec(filter) ?? []
  const operator = { '=': 'is', '!=': 'is not' }[sign ?? '='] ?? sign
  if (text === 'null' && (sign === '=' || sign === '!=')) return `${name} ${operator} null`
  if (column.type === 'boolean') {
    if (text === 'true' || text === 'false') return `${name} ${operator} ${bind(text === 'true')}`
    throw new Error(`The filter of ${column.name} needs true, false or =null, but is “${filter}”.`)
  }
  if (isNumeric(column) && !/^[-+]?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i.test(text))
    throw new Error(`The filter of ${column.name} needs a number, as in 5 or >=5, but is “${filter}”.`)
  if (column.type === 'real') return `${name} ${operator} cast(${bind(text)} as real)`
  // SQLite converts the text for a column of numbers, and keeps digits that JavaScript would round.
  if (sign || isNumeric(column)) return `${name} ${operator} ${bind(text)}`
  // A cell shortens the id of a guest, and its text may be pasted.
  return containing(name, text.replace(/(guest:[0-9a-f]{8})…$/, '$1'), bind)
}

/**
 * @param {Source} source
 * @param {Position} position
 * @param {Bind} bind
 */
function filterConditions({ columns }, { filters = {} }, bind) {
  return Object.entries(filters).flatMap(([name, filter]) => {
    const column = columns.find((one) => one.name === name)
    return column && filter.trim() !== '' ? conditionOf(column, filter.trim(), bind) : []
  })
}

/** @param {string[]} conditions */
const where = (conditions) => (conditions.length > 0 ? ` where ${conditions.join(' and ')}` : '')

/**
 * Returns the sorted columns. They end with the keys, so that no two rows tie.
 *
 * @param {Source} source
 * @param {Position} position
 */
export function orderOf({ columns, keys }, { sort }) {
  const chosen = columns.filter(({ name }) => name === sort).map(({ name }) => name)
  return [...new Set([...chosen, ...keys])]
}

/**
 * Returns the condition for the rows that follow a row. SQLite sorts `null` first, and only a key is never `null`.
 *
 * @param {Source} source
 * @param {string[]} order
 * @param {Mark[]} marks
 * @param {boolean} descends
 * @param {Bind} bind
 */
function following(source, order, marks, descends, bind) {
  const sign = descends ? '<' : '>'
  /** @param {Mark} mark */
  const bound = ([value, form]) =>
    CASTS.has(form) ? `cast(${bind(value)} as ${CASTS.get(form)})` : bind(value)
  if (source.keys.includes(order[0])) return `(${listed(order)}) ${sign} (${marks.map(bound).join(', ')})`

  const sorted = quoted(order[0])
  const [[value, form], ...keyMarks] = marks
  const keys = listed(source.keys)
  const keyValues = keyMarks.map(bound).join(', ')
  const ties = `(${keys}) ${sign} (${keyValues})`
  if (value === null)
    return descends ? `(${sorted} is null and ${ties})` : `(${sorted} is not null or ${ties})`
  const whole = `(select ${sorted} from ${source.sql} where (${keys}) = (${keyValues}))`
  const start = form === CUT ? `coalesce(${whole}, ${bind(value)})` : bound(marks[0])
  const later = `(${sorted}, ${keys}) ${sign} (${start}, ${keyValues})`
  return descends ? `(${later} or ${sorted} is null)` : later
}

/**
 * Returns the statement for a page and one further row. A row has its cells, and then the form of each sorted column.
 *
 * @param {Source} source
 * @param {Position} position
 * @returns {Statement}
 * @throws {Error} if a filter does not fit its column
 */
export function pageStatement(source, position) {
  const { params, bind } = createBinder()
  const order = orderOf(source, position)
  const descends = Boolean(position.descending) !== Boolean(position.backward)
  const conditions = filterConditions(source, position, bind)
  if (position.beyond?.length === order.length)
    conditions.push(following(source, order, position.beyond, descends, bind))

  /** @param {string} name */
  const isLong = (name) =>
    source.keys.includes(name) ? '0' : `octet_length(${quoted(name)}) > ${VALUE_BYTES_MAX}`
  // An expression has no declared type, so the node sends the stored value, and JSON as its text.
  const cells = source.columns.map(
    ({ name }) => `iif(${isLong(name)}, substr(${quoted(name)}, 1, ${CUT_LENGTH}), ${quoted(name)})`,
  )
  const byType = `when 'blob' then ${BLOB} when 'real' then ${REAL} else ${PLAIN} end`
  const forms = order.map((name) => `iif(${isLong(name)}, ${CUT}, case typeof(${quoted(name)}) ${byType})`)
  const orderBy = `order by ${order.map((name) => quoted(name) + (descends ? ' desc' : '')).join(', ')}`
  // The inner statement sorts only the keys, so its time does not depend on the width of the rows.
  const keys = listed(source.keys)
  const found = `select ${keys} from ${source.sql}${where(conditions)} ${orderBy} limit ${PAGE_ROWS + 1}`
  const sql = `select ${[...cells, ...forms].join(', ')} from (${found}) cross join ${source.sql} using (${keys}) ${orderBy}`
  return { sql, params }
}

/**
 * Returns the values by which a row of {@link pageStatement} is sorted.
 *
 * @param {Source} source
 * @param {Position} position
 * @param {unknown[]} row
 * @returns {Mark[]}
 */
export const marksOf = (source, position, row) =>
  orderOf(source, position).map((name, nth) => [
    row[source.columns.findIndex((column) => column.name === name)],
    Number(row[source.columns.length + nth]),
  ])

/**
 * @param {Source} source
 * @param {Position} position
 * @returns {Statement}
 */
export function countStatement(source, position) {
  const { params, bind } = createBinder()
  return {
    sql: `select count(*) from ${source.sql}${where(filterConditions(source, position, bind))}`,
    params,
  }
}
