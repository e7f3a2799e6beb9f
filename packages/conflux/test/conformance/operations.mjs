// A container that interprets bytes as operations on objects and lists. Any bytes are a valid program, and its result on plain
// values is the expected result on drafts. `generated.mjs` draws the bytes from seeds, and `fuzz/` lets libFuzzer choose them.
//
// An operation has six bytes: its kind, its target, and four operands. The state has two objects and two lists. Their values are
// scalars or small collections of scalars, so no program makes a cycle or an unbounded state.

/** The largest size of an outer collection, unless a call gives another, and of a nested one. */
const OUTER_MAX = 6000
const NESTED_MAX = 40

/** Sizes of bulk operations, around the thresholds of `crates/script/src/tree`. */
const COUNTS = [
  0, 1, 1, 2, 2, 3, 3, 4, 5, 7, 8, 9, 14, 15, 16, 17, 18, 31, 32, 33, 34, 63, 64, 65, 66, 127, 129, 200, 230,
  300, 600, 4300,
]

const ODD_KEYS = [
  '',
  'n',
  'a/b~c',
  'é😀',
  'length',
  '01',
  '-1',
  '4294967294',
  '4294967295',
  '2147483648',
  '"\\\n',
]
const SCALARS = [null, true, false, -0, 1.5, 1e21, '', 'fourteen bytes', 'fifteen bytes..', 'é😀\u0000"']

const isCollection = (value) => typeof value === 'object' && value !== null
const range = (count, make) => Array.from({ length: count }, (_, i) => make(i))
const valueAt = ([holder, key]) => holder[key]
const rank = (value) =>
  typeof value === 'number' ? value % 97 : isCollection(value) ? rank(value.n ?? value[0] ?? 0) : -1

function keyOf(number) {
  if (number % 5 === 4) return String(number)
  return number % 3 === 0 && number < 3 * ODD_KEYS.length ? ODD_KEYS[number / 3] : `k${number}`
}

/** Changes a nested collection through whichever reference led to it. */
function touch(value, number) {
  if (Array.isArray(value)) value[0] = number
  else if (isCollection(value)) value.n = number
}

// Each function gets its target and the decoded operands. A change works in place, a copy returns a new collection, and the others return
// what they saw. `t.other` is a second collection of the same kind, and `t.room` is the number of items that a list may gain.

const OBJECTS = {
  changes: [
    (o, t) => {
      o[t.key(0)] = t.value(0)
    },
    (o, t) => {
      delete o[t.key(0)]
    },
    (o, t) => {
      o[t.key(0)] = undefined
    },
    (o, t) => {
      const value = o[t.key(0)]
      delete o[t.key(0)]
      o[t.key(0)] = value ?? 1
    },
    (o, t) => {
      for (let i = 0; i < t.count; i++) o[t.key(i)] = t.value(i)
    },
    (o, t) => {
      for (let i = t.count; i > 0; i--) o[t.key(i)] = t.value(i)
    },
    (o, t) => {
      for (let i = 0; i < t.count; i++) delete o[t.key(i)]
    },
    (o, t) => {
      for (const key of Object.keys(o).slice(0, t.count)) delete o[key]
    },
    (o, t) => {
      for (const key of Object.keys(o).slice(t.small)) delete o[key]
    },
    (o) => {
      for (const key in o) delete o[key]
    },
    (o, t) => {
      Object.assign(o, t.other)
    },
    (o, t) => {
      ;[o[t.key(0)], t.other[t.key(1)]] = [t.other[t.key(1)] ?? 0, o[t.key(0)] ?? 0]
    },
    (o, t) => {
      Object.defineProperty(o, t.key(0), {
        value: t.value(0),
        enumerable: true,
        writable: true,
        configurable: true,
      })
    },
    (o, t) => touch(o[t.key(0)], t.number),
    (o, t) => Object.values(o).forEach((value, i) => i % t.step === 0 && touch(value, t.number)),
  ],
  copies: [
    (o) => o,
    (o) => ({ ...o }),
    (o, t) => ({ ...o, [t.key(0)]: t.value(0) }),
    (o, t) => ({ ...o, [t.key(0)]: t.value(0), n: t.number }),
    (o, t) => ({ [t.key(0)]: t.value(0), ...o }),
    (o, t) => ({ ...o, ...t.other }),
    (o, t) => Object.assign({}, o, { n: t.number }),
    (o, t) => {
      const key = t.key(0)
      const { [key]: _, ...rest } = o
      return rest
    },
    (o, t) => {
      // oxlint-disable-next-line no-accumulating-spread -- a chain of copies is the case under test
      for (let i = 0; i < Math.min(t.count, 66); i++) o = { ...o, [t.key(i)]: t.value(i) }
      return o
    },
    (o, t) => {
      const copy = { ...o }
      for (const key of Object.keys(o).slice(t.small)) delete copy[key]
      return copy
    },
    (o, t) => Object.fromEntries(Object.entries(o).filter((_, i) => i % t.step > 0)),
    (o) => Object.fromEntries(Object.entries(o).toReversed()),
    (_, t) => Object.fromEntries(range(t.count, (i) => [t.key(i), t.value(i)])),
    (o) => JSON.parse(JSON.stringify(o)),
  ],
  reads: [
    (o, t) => [o[t.key(0)], t.key(0) in o, Object.hasOwn(o, t.key(1))],
    (o, t) => {
      const keys = Object.keys(o)
      return [keys.length, keys.slice(t.within(keys)).slice(0, 20)]
    },
    (o) => JSON.stringify(o).length,
  ],
  identities: [
    (o, t) => [o[t.key(0)] === t.other[t.key(0)], o === t.other],
    (o, t) => Object.keys(o).filter((key) => o[key] === t.other[key]).length,
  ],
}

const LISTS = {
  changes: [
    (l, t) => {
      if (t.room > 0) l.push(t.value(0))
    },
    (l, t) => {
      l.push(...t.values())
    },
    (l, t) => {
      l.unshift(...t.values())
    },
    (l, t) => {
      for (const value of t.values().slice(0, 300)) l.unshift(value)
    },
    (l, t) => {
      for (let i = 0; i < t.count; i++) l.pop()
    },
    (l, t) => {
      for (let i = 0; i < t.count; i++) l.shift()
    },
    (l, t) => {
      for (let i = 0; i < Math.min(t.count, l.length, 300); i++) l.push(l.shift())
    },
    (l, t) => {
      l.splice(t.at, t.count)
    },
    (l, t) => {
      l.splice(t.at, t.small, ...t.values())
    },
    (l, t) => {
      l.splice(t.at, t.count, ...t.other.slice(0, Math.min(t.small, t.room)))
    },
    (l, t) => {
      l.splice(-t.small, 0, ...l.splice(t.at, t.count))
    },
    (l, t) => {
      Array.prototype.splice.call(l, t.at, 1, ...t.values().slice(0, 3))
    },
    (l, t) => {
      if (t.at < l.length) l[t.at] = t.value(0)
    },
    (l, t) => {
      if (t.at < l.length) {
        delete l[t.at]
        l[t.at] = t.number
      }
    },
    (l, t) => {
      l.length = t.at
    },
    (l) => {
      l.length = 0
    },
    (l, t) => {
      const { length } = l
      l.length += Math.min(t.count, t.room)
      l.fill(t.value(0), length)
    },
    (l, t) => {
      l.copyWithin(t.at, t.small, t.count)
    },
    (l) => {
      l.reverse()
    },
    (l) => {
      l.sort((x, y) => rank(x) - rank(y))
    },
    (l, t) => touch(l[t.at], t.number),
    (l, t) => l.forEach((value, i) => i % t.step === 0 && touch(value, t.number)),
  ],
  copies: [
    (l) => l,
    (l) => [...l],
    (l, t) => (t.room > 0 ? [...l, t.value(0)] : l),
    (l, t) => (t.room > 0 ? [t.value(0), ...l] : l),
    (l, t) => [...l, ...t.other.slice(0, t.room)],
    (l, t) => [...l.slice(0, t.at), ...t.values(), ...l.slice(t.at + t.small)],
    (l, t) => l.concat(t.other.length > t.room ? [] : t.other),
    (l, t) => l.slice(t.at).concat(l.slice(0, t.at)),
    (l, t) => l.slice(t.at, t.at + t.count),
    (l, t) => l.slice(t.small),
    (l, t) => l.slice(-t.count),
    (l, t) => l.filter((_, i) => i % t.step > 0),
    (l, t) => l.map((value, i) => (i === t.at ? t.value(0) : value)),
    (l, t) => l.toSpliced(t.at, t.small),
    (l) => JSON.parse(JSON.stringify(l)),
  ],
  reads: [
    (l, t) => [l.length, l[t.at], l.at(-1), t.at in l],
    (l) => [JSON.stringify(l).length, Object.keys(l).length],
  ],
  identities: [
    (l, t) => [l[t.at] === t.other[t.at], l === t.other],
    (l, t) => [l.indexOf(t.other[t.at]), t.other.lastIndexOf(l[t.small])],
    (l, t) => new Set([...l, ...t.other]).size,
  ],
}

/** Returns the target of an operation, as its holder and its key there, with its operands. `held` has collections outside the state. */
function decode(s, held, sizeMax, [kind, target, high, low, size, variant]) {
  const isList = kind % 2 === 1
  const number = (high % 32) * 256 + low
  const placeOf = (choice, ofList = isList) => [choice & 2 ? held : s, (ofList ? 'cd' : 'ab')[choice & 1]]
  // Most positions are near an end, where the tree has special cases.
  const within = ({ length }) =>
    [Math.min(low % 70, length), Math.max(length - (low % 70), 0), number % (length + 1)][(high >> 5) % 3]
  const part = (outer) => (Array.isArray(outer) ? within(outer) : keyOf(low % 40))

  let place = placeOf(target)
  let other = valueAt(placeOf(target >> 2))
  let destination = placeOf(target >> 4)
  const outer = valueAt(placeOf(target, Boolean(target & 4)))
  const nested = target >> 6 === 3 ? outer[part(outer)] : undefined
  const isNested = isCollection(nested) && Array.isArray(nested) === isList
  if (isNested) [place, other, destination] = [[outer, part(outer)], nested, [outer, part(outer)]]
  const most = isNested ? NESTED_MAX : sizeMax
  const collection = valueAt(place)
  const count = Math.min(COUNTS[size % COUNTS.length], most)
  const room = isList ? Math.max(most - collection.length, 0) : 0

  function value(i) {
    switch (variant % (isNested ? 2 : 8)) {
      case 0:
        return number + i
      case 1:
        return SCALARS[(number + i) % SCALARS.length]
      case 2:
        return [number + i]
      case 3:
        return i % 64 === 0 ? range(33, (n) => n) : i
      case 4:
        return i % 64 === 0 ? Object.fromEntries(range(17, (n) => [keyOf(n), n])) : i
      case 5:
        return outer[part(outer)] ?? null
      default:
        return { n: number + i }
    }
  }
  const operands = {
    number,
    count,
    room,
    other,
    value,
    within,
    small: size >> 5,
    step: 1 + (size >> 5),
    at: isList ? within(collection) : 0,
    key: (i) => keyOf(((high < 192 ? low % 40 : number) + i) % most),
    values: () => range(Math.min(count, room), value),
  }
  return { collection, destination, isNested, operands }
}

/** Runs the operations of the given groups on `s`, and returns what the reads saw. */
function run(s, { bytes, sizeMax }, groups) {
  const held = { a: s.a, b: {}, c: s.c, d: [] }
  const choices = [OBJECTS, LISTS].map((kind) =>
    groups.flatMap((group) => kind[group].map((operation) => [group, operation])),
  )
  const seen = []
  for (let at = 0; at + 6 <= bytes.length; at += 6) {
    const { collection, destination, isNested, operands } = decode(s, held, sizeMax, bytes.slice(at, at + 6))
    const all = choices[bytes[at] % 2]
    const [group, operation] = all[(bytes[at] >> 1) % all.length]
    const result = operation(collection, operands)
    if (group === 'reads' || group === 'identities') seen.push(JSON.stringify(result))
    else if (group === 'copies' && (!isNested || groups.includes('changes')))
      destination[0][destination[1]] = result
  }
  return seen
}

/** How a reducer treats its state. Only `mixed` may be refused for drafts: it can lose a change by returning another value. */
const STYLES = ['in place', 'in place', 'in place', 'in place', 'pure', 'pure', 'mixed', 'throws']

export const initialState = { a: { k1: { n: 1 }, k2: [2] }, b: {}, c: [{ n: 3 }, [4], 5], d: [], seen: null }

export const methods = {
  /** Also reads the read-only state. It compares no identities: inside Node, two paths of that state may lead to one object. */
  run({ state }, style, bytes, sizeMax = OUTER_MAX) {
    const program = { bytes, sizeMax }
    const seen = style % 4 === 0 ? run({ ...state }, program, ['copies', 'reads']) : []
    return { style: STYLES[style % STYLES.length], program, seen, first: state.c.slice(0, 2) }
  },
}

export function reduce(state, { style, program, ...fromMethod }) {
  const s = style === 'pure' || style === 'mixed' ? { ...state } : state
  s.seen = [
    run(s, program, [...(style === 'pure' ? [] : ['changes']), 'copies', 'reads', 'identities']),
    fromMethod,
  ]
  if (style === 'throws') throw new Error('thrown on purpose')
  return s
}
