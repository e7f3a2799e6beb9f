// Formats the arguments of `console.log` as Node does.
//
// Scripts evaluate this file in their prelude. Like Node, it shows a getter without calling it.
'use strict'

const { getOwnPropertyDescriptor, getPrototypeOf, ownKeys } = Reflect
const { isArray } = Array

/** The defaults of Node. */
const DEPTH = 2
const ITEMS_MAX = 100
const CHARACTERS_MAX = 10_000
const WIDTH = 80

/** One call prints at most this many values, because printing counts against the time of the script's call. */
const VALUES_MAX = 5000

/** A string counts as one more value for this many characters. */
const CHARACTERS_OF_VALUE = 100

/** A sparse list is searched only up to this position. */
const POSITION_MAX = 100_000

/**
 * @typedef {object} Printing
 * @property {number} depth the deepest level whose objects show their contents
 * @property {object[]} above the objects that contain the current value
 * @property {object[]} circular the objects that contain themselves, in the order of their numbers
 * @property {number} indentation the column at which the lines of the current value begin
 * @property {number} lastLevel the level of the object that was opened last
 * @property {number} valuesLeft
 */

/** @type {Record<string, string | undefined>} */
const ESCAPES = { '\b': '\\b', '\t': '\\t', '\n': '\\n', '\f': '\\f', '\r': '\\r', '\\': '\\\\' }

/** @param {number} count @param {string} noun */
const counted = (count, noun) => `${count} ${noun}${count === 1 ? '' : 's'}`

/** Puts a text in the first kind of quotes that it does not contain. @param {string} text */
function quoted(text) {
  const isFree = (/** @type {string} */ mark) =>
    !text.includes(mark) && (mark !== '`' || !text.includes('${'))
  const quote = ["'", '"', '`'].find(isFree) ?? "'"
  const escaped = text.replace(/[\p{Cc}\p{Cs}\\']/gu, (character) => {
    if (character === "'") return quote === "'" ? "\\'" : character
    const digits = character.charCodeAt(0).toString(16).toUpperCase()
    return (
      ESCAPES[character] ??
      (digits.length > 2 ? `\\u${digits.toLowerCase()}` : `\\x${digits.padStart(2, '0')}`)
    )
  })
  return quote + escaped + quote
}

/** @param {string} text @param {number} indentation */
function ofString(text, indentation) {
  const kept = text.slice(0, CHARACTERS_MAX)
  const rest = text.length > kept.length ? `... ${counted(text.length - kept.length, 'more character')}` : ''
  const isLong = kept.length > 16 && kept.length > WIDTH - indentation - 4
  const lines = isLong ? kept.split(/(?<=\n)/) : [kept]
  return lines.map(quoted).join(` +\n${' '.repeat(indentation + 2)}`) + rest
}

/** @param {unknown} value @param {number} indentation */
function ofPrimitive(value, indentation) {
  if (typeof value === 'string') return ofString(value, indentation)
  if (typeof value === 'bigint') return `${value}n`
  return Object.is(value, -0) ? '-0' : String(value)
}

/** Returns the name of an object's class, or `null` if it has no prototype. @param {object} object */
function classOf(object) {
  for (let prototype = getPrototypeOf(object); prototype !== null; prototype = getPrototypeOf(prototype)) {
    // A script's prelude has replaced some properties of the built-in prototypes by getters.
    const name = Object.hasOwn(prototype, 'constructor') ? prototype.constructor?.name : undefined
    if (typeof name === 'string' && name !== '') return name
  }
  return null
}

/** @param {Function} value */
function ofFunction(value) {
  const name = getOwnPropertyDescriptor(value, 'name')?.value
  if (/^class[\s{]/.test(Function.prototype.toString.call(value))) {
    const parent = /** @type {Function | null} */ (getPrototypeOf(value))?.name
    return `[class ${name || '(anonymous)'}${parent ? ` extends ${parent}` : ''}]`
  }
  return `[${classOf(value) ?? 'Function'}${name ? `: ${name}` : ' (anonymous)'}]`
}

/** @param {Error} error @param {number} indentation */
function ofError(error, indentation) {
  const title = Error.prototype.toString.call(error)
  const frames = String(error.stack ?? '')
    .split('\n')
    .filter((line) => /^\s+at /.test(line) && !line.includes('(conflux:'))
  if (frames.length === 0) return `[${title}]`
  return [title, ...frames].join(`\n${' '.repeat(indentation)}`)
}

/** Returns the text of an object that is more than its properties, or `''`. @param {object} object @param {number} indentation */
function headOf(object, indentation) {
  if (typeof object === 'function') return ofFunction(object)
  if (object instanceof Error) return ofError(object, indentation)
  if (object instanceof RegExp) return String(object)
  if (object instanceof Date) return Number.isNaN(object.getTime()) ? 'Invalid Date' : object.toISOString()
  const Box = [Number, String, Boolean, BigInt].find((type) => object instanceof type)
  return Box === undefined ? '' : `[${Box.name}: ${ofPrimitive(object.valueOf(), indentation)}]`
}

/** @param {unknown} value @returns {value is unknown[]} */
const isList = (value) => isArray(value) || (ArrayBuffer.isView(value) && !(value instanceof DataView))

/** Returns the text before the opening bracket, such as `Set(2) `. @param {object} object */
function prefixOf(object) {
  const name = classOf(object)
  if (name === null) return '[Object: null prototype] '
  if (isList(object)) return name === 'Array' ? '' : `${name}(${object.length}) `
  if (object instanceof Map || object instanceof Set) return `${name}(${object.size}) `
  return name === 'Object' ? '' : `${name} `
}

/** Returns the keys to show besides the items. @param {object} object */
function keysOf(object) {
  const hasItems = isList(object) || getPrototypeOf(object) === String.prototype
  // Listing the keys of a long list would take as long as printing all of it.
  if (hasItems && Reflect.get(object, 'length') > ITEMS_MAX) return []
  const isItem = (/** @type {PropertyKey} */ key) => hasItems && typeof key === 'string' && /^\d+$/.test(key)
  const isShown = (/** @type {PropertyKey} */ key) =>
    getOwnPropertyDescriptor(object, key)?.enumerable || (object instanceof Error && key === 'cause')
  return ownKeys(object).filter((key) => !isItem(key) && isShown(key))
}

/** Formats a value inside an object. @param {unknown} value @param {Printing} printing */
function ofPart(value, printing) {
  printing.indentation += 2
  const text = ofValue(value, printing)
  printing.indentation -= 2
  return text
}

/** @param {object} object @param {string | symbol} key @param {Printing} printing */
function ofProperty(object, key, printing) {
  const { get, set, value, enumerable } = getOwnPropertyDescriptor(object, key) ?? {}
  const accessors = [get && 'Getter', set && 'Setter'].filter(Boolean).join('/')
  const text = accessors === '' ? ofPart(value, printing) : `[${accessors}]`
  if (!enumerable) return `[${String(key)}]: ${text}`
  if (typeof key === 'symbol') return `${String(key)}: ${text}`
  return `${/^[A-Za-z_]\w*$/.test(key) ? key : quoted(key)}: ${text}`
}

/** @param {unknown[]} list @param {Printing} printing */
function itemsOfList(list, printing) {
  const texts = []
  let next = 0
  const end = Math.min(list.length, POSITION_MAX)
  while (next < end && texts.length < ITEMS_MAX && printing.valuesLeft > 0) {
    const first = next
    while (next < end && !(next in list)) next += 1
    texts.push(next > first ? `<${counted(next - first, 'empty item')}>` : ofPart(list[next++], printing))
  }
  return next < list.length ? [...texts, `... ${counted(list.length - next, 'more item')}`] : texts
}

/** @param {object} object @param {Printing} printing */
function itemsOf(object, printing) {
  if (isList(object)) return itemsOfList(object, printing)
  if (object instanceof WeakMap || object instanceof WeakSet) return ['<items unknown>']
  if (!(object instanceof Map || object instanceof Set)) return []
  const texts = []
  for (const [key, value] of object.entries()) {
    if (texts.length === ITEMS_MAX || printing.valuesLeft <= 0)
      return [...texts, `... ${counted(object.size - texts.length, 'more item')}`]
    const label = object instanceof Map ? `${ofPart(key, printing)} => ` : ''
    texts.push(label + ofPart(value, printing))
  }
  return texts
}

/**
 * Arranges many short items in columns, so that they roughly form a square. Returns the rows.
 *
 * @param {string[]} texts @param {unknown[]} list @param {number} indentation
 */
function inColumns(texts, list, indentation) {
  const items = texts.at(-1)?.startsWith('... ') ? texts.slice(0, -1) : texts
  // Each item is followed by a comma and a space.
  const widths = items.map((text) => text.length + 2)
  const widest = Math.max(...widths)
  const total = widths.reduce((sum, width) => sum + width, 0)
  const areAlike = total > 5 * widest || widest <= 8
  if (3 * widest + indentation >= WIDTH || !areAlike) return texts

  const usual = Math.max(widest - 3 - Math.sqrt(widest - total / texts.length), 1)
  const forSquare = Math.round(Math.sqrt(2.5 * usual * items.length) / usual)
  const count = Math.min(forSquare, Math.floor((WIDTH - indentation) / widest), 12)
  if (count <= 1) return texts

  const columns = Array.from({ length: count }, (_, column) =>
    Math.max(0, ...widths.filter((_width, nth) => nth % count === column)),
  )
  const areNumbers = texts.every((_, nth) => typeof list[nth] === 'number' || typeof list[nth] === 'bigint')
  const rows = []
  for (let first = 0; first < items.length; first += count) {
    const cells = items.slice(first, first + count).map((text, column) => {
      return areNumbers ? `${text}, `.padStart(columns[column]) : `${text}, `.padEnd(columns[column])
    })
    rows.push(cells.join('').trimEnd().slice(0, -1))
  }
  return [...rows, ...texts.slice(items.length)]
}

/**
 * Formats the items and properties of an object, and returns them with its brackets.
 *
 * @param {object} object
 * @param {string} head
 * @param {Printing} printing
 */
function ofContents(object, head, printing) {
  const level = printing.above.length
  printing.above.push(object)
  printing.lastLevel = level
  const texts = itemsOf(object, printing)
  const keys = keysOf(object)
  for (const [nth, key] of keys.entries()) {
    if (printing.valuesLeft <= 0) {
      texts.push(`... ${counted(keys.length - nth, 'more key')}`)
      break
    }
    texts.push(ofProperty(object, key, printing))
  }
  printing.above.pop()

  const number = printing.circular.indexOf(object) + 1
  const [open, close] = isList(object) ? '[]' : '{}'
  const front = `${number > 0 ? `<ref *${number}> ` : ''}${head === '' ? prefixOf(object) : `${head} `}${open}`
  if (texts.length === 0) return head || front + close

  const rows = isList(object) && texts.length > 6 ? inColumns(texts, object, printing.indentation) : texts
  const line = texts.join(', ')
  const isShallow = printing.lastLevel - level < 3
  const fits = line.length + front.length + printing.indentation + 12 <= WIDTH
  if (rows === texts && isShallow && fits && !(front + line).includes('\n'))
    return `${front} ${line} ${close}`
  const newLine = `\n${' '.repeat(printing.indentation)}`
  return `${front}${newLine}  ${rows.join(`,${newLine}  `)}${newLine}${close}`
}

/** @param {object} object */
function isEmpty(object) {
  if (isList(object) && object.length > 0) return false
  if ((object instanceof Map || object instanceof Set) && object.size > 0) return false
  return keysOf(object).length === 0
}

/** @param {unknown} value @param {Printing} printing @returns {string} */
function ofValue(value, printing) {
  printing.valuesLeft -= 1
  if (typeof value === 'string')
    printing.valuesLeft -= Math.min(value.length, CHARACTERS_MAX) / CHARACTERS_OF_VALUE
  if (value === null || (typeof value !== 'object' && typeof value !== 'function'))
    return ofPrimitive(value, printing.indentation)
  if (printing.above.includes(value)) {
    if (!printing.circular.includes(value)) printing.circular.push(value)
    return `[Circular *${printing.circular.indexOf(value) + 1}]`
  }
  const head = headOf(value, printing.indentation)
  if (isEmpty(value) && !(value instanceof WeakMap || value instanceof WeakSet))
    return head || prefixOf(value) + (isList(value) ? '[]' : '{}')
  const isClosed = printing.above.length > printing.depth || printing.valuesLeft <= 0
  return isClosed ? `[${classOf(value) ?? 'Object: null prototype'}]` : ofContents(value, head, printing)
}

/** Formats one value, as `util.inspect` does. @param {unknown} value @param {number} [depth] */
function inspect(value, depth = DEPTH) {
  return ofValue(value, {
    depth,
    above: [],
    circular: [],
    indentation: 0,
    lastLevel: 0,
    valuesLeft: VALUES_MAX,
  })
}

/** @param {unknown} value @param {(value: any) => number} convert */
function asNumber(value, convert) {
  if (typeof value === 'symbol') return 'NaN'
  return inspect(typeof value === 'bigint' ? value : convert(value))
}

/** @param {unknown} value */
function asString(value) {
  if (typeof value === 'string' || typeof value === 'function') return String(value)
  const isObject = typeof value === 'object' && value !== null
  const hasOwnText = isObject && !/\[native code\]/.test(String(value.toString ?? Object.prototype.toString))
  return hasOwnText ? String(value) : inspect(value, 0)
}

/** The placeholders of a format string. @type {Record<string, (value: any) => string>} */
const PLACEHOLDERS = {
  s: asString,
  d: (value) => asNumber(value, Number),
  i: (value) => asNumber(value, parseInt),
  f: (value) => (typeof value === 'symbol' ? 'NaN' : inspect(parseFloat(value))),
  j: (value) => String(JSON.stringify(value)),
  o: (value) => inspect(value, 4),
  O: (value) => inspect(value),
  c: () => '',
}

/** @param {unknown} value */
const ofArgument = (value) => (typeof value === 'string' ? value : inspect(value))

/** Formats the arguments of `console.log`, as `util.format` does. @param {unknown[]} values */
function format(values) {
  const [first, ...rest] = values
  if (typeof first !== 'string' || rest.length === 0) return values.map(ofArgument).join(' ')
  const filled = first.replace(/%([sdifjoOc%])/g, (placeholder, letter) => {
    if (letter === '%') return '%'
    return rest.length > 0 ? PLACEHOLDERS[letter](rest.shift()) : placeholder
  })
  return [filled, ...rest.map(ofArgument)].join(' ')
}

/** @param {unknown} row @returns {row is object} */
const isRecord = (row) => typeof row === 'object' && row !== null

/** @param {unknown} value */
const cell = (value) => inspect(value, 0).replace(/\n\s*/g, ' ')

/**
 * Formats the arguments of `console.table`.
 *
 * @param {unknown} data @param {string[]} [columns] the properties to show; all by default
 */
function table(data, columns) {
  if (typeof data !== 'object' || data === null) return format([data])
  const entries = data instanceof Map || data instanceof Set ? [...data.entries()] : Object.entries(data)
  const shown = entries.slice(0, ITEMS_MAX)
  const keys = columns ?? [...new Set(shown.flatMap(([, row]) => (isRecord(row) ? Object.keys(row) : [])))]
  const hasValues = shown.some(([, row]) => !isRecord(row))
  const rows = shown.map(([index, row], nth) => [
    data instanceof Set ? String(nth) : format([index]),
    ...keys.map((key) => (isRecord(row) && Object.hasOwn(row, key) ? cell(Reflect.get(row, key)) : '')),
    ...(hasValues ? [isRecord(row) ? '' : cell(row)] : []),
  ])
  const titles = ['(index)', ...keys.map(String), ...(hasValues ? ['Values'] : [])]
  const widths = titles.map((title, nth) => Math.max(title.length, ...rows.map((row) => row[nth].length)))
  const rule = (/** @type {string} */ [left, middle, right]) =>
    left + widths.map((width) => '─'.repeat(width + 2)).join(middle) + right
  const line = (/** @type {string[]} */ cells) =>
    `│ ${cells.map((text, nth) => text.padEnd(widths[nth])).join(' │ ')} │`
  const more =
    entries.length > shown.length ? [`... ${counted(entries.length - shown.length, 'more row')}`] : []
  return [rule('┌┬┐'), line(titles), rule('├┼┤'), ...rows.map(line), rule('└┴┘'), ...more].join('\n')
}

module.exports = { format, inspect, table }
