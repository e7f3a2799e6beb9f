// Containers with rooms, effects and presence, and the steps to run in them.
import assert from 'node:assert/strict'
import path from 'node:path'
import { buildSync } from 'esbuild'
import { PACKAGE } from './subjects.mjs'
import { IN, conformUsers, stateIn } from './users.mjs'

/**
 * Runs `steps` as `conformUsers` does, and checks the reference, because all subjects could share a mistake. A step expects the outcome `code`,
 * or else success. It can also expect `value`, the list `lists` of rooms, the properties `has` of its room, and its room's `attempts`.
 */
export async function conformScenario({ steps, ...scenario }) {
  const results = await conformUsers({ ...scenario, stepsOf: () => steps })
  for (const [nth, { outcome, state, rooms, attempts }] of results.entries()) {
    const { room, code, value, lists, has, attempts: count } = steps[nth]
    const own = stateIn(state, room)
    const expect = (found, wanted) =>
      assert.deepEqual(found, wanted, `${JSON.stringify(steps[nth])}\ngot ${JSON.stringify(found)}`)
    // The leader records presence after a view has its value. Without `until`, the subjects would agree only most of the time.
    if (nth > 0 && steps[nth].view !== undefined && steps[nth].until === undefined)
      expect(state, results[nth - 1].state)
    expect(outcome.code, code)
    expect(rooms, lists)
    if (value !== undefined) expect(outcome.action, value)
    if (has !== undefined) expect(own, { ...own, ...has })
    if (count !== undefined) expect(attempts.filter((attempt) => attempt[1] === (room ?? null)).length, count)
  }
}

/** Results of hooks that the leader must report: the hook, and the source of its result. */
const WRONG_RESULTS = [
  ...[
    '[]',
    'false',
    '"mail"',
    'new Map()',
    'new Set([1])',
    'new (class Outbox {})()',
    'Promise.resolve({})',
    'null.x',
    '{ [ID]: null }',
    '{ welcome: EFFECT }',
  ].map((result) => ['effects', result]),
  ...[
    'run: ""',
    'run: 1',
    'method: "set"',
    'method: "toString"',
    'until: "1"',
    'until: NaN',
    'until: 1.7e12',
    'args: [NaN]',
    'args: () => {}',
  ].map((field) => ['effects', `{ [ID]: { ...EFFECT, ${field} } }`]),
  ...['null', '{}', '"anna"', '[1]', 'Array(1)', '["\\ud800"]', 'new Set()'].map((result) => [
    'present',
    result,
  ]),
  ...['1', '0', '"true"', 'Promise.resolve(true)', 'null.x'].map((result) => ['ended', result]),
]

/** The exports of one container, by name. A scenario replaces or omits some of them. */
const TABLE = {
  rooms: 'true',
  initialState: '{ n: 0, due: null, here: [], outbox: {}, outcomes: [] }',
  methods: `{
    add: ({ room }, by) => ({ by, room }),
    set: (_, changes) => ({ changes }),
    send: ({ uuid }, effects, changes = {}) => ({ changes, outbox: Object.fromEntries(effects.map((it) => [uuid(), { method: 'sent', ...it }])) }),
    nothing() {},
    refuse: ({ reject, room }) => reject('no', { room }),
    fail: () => null.x,
    crash: () => ({ by: 1, crashes: true }),
  }`,
  internal: `{
    ring: ({ state, room, reject }) => (state.refuses ? reject('not now') : { changes: { due: null, rang: room } }),
    sent: ({ state, room, caller, reject }, id, outcome) => (state.refuses ? reject('not now') : { id, outcome, changes: { by: [room, caller] } }),
    presence: ({ state, room, caller }, arrived) => ({ changes: { here: [...state.here, ...arrived], by: [room, caller] } }),
  }`,
  views: "{ table: ({ state, room }) => [room, state.n], secret: ({ reject }) => reject('no') }",
  wake: "({ due }) => (due === null ? null : { at: due, method: 'ring' })",
  effects: '({ outbox }) => outbox',
  ended: '({ isClosed }) => isClosed',
  reduce: `(state, { by = 0, changes, outbox, id, outcome, crashes }, context) => {
    Object.assign(state, changes).n += by
    Object.assign(state.outbox, outbox)
    if (crashes || 'room' in context) throw new TypeError('crashed')
    if (outcome === undefined) return
    state.outcomes.push(outcome)
    if (state.races) state.outbox = {}
    else delete state.outbox[id]
  }`,
}

const table = (changes) =>
  Object.entries({ ...TABLE, ...changes })
    .flatMap(([name, text]) => (text === null ? [] : `export const ${name} = ${text}`))
    .join('\n')

const inRoom = (room, steps) => steps.map((step) => Object.assign({ room }, step))

const set = (changes, more) => ({ method: 'set', args: [changes], ...more })

const hasOutcomes =
  (count) =>
  ({ outcomes }) =>
    outcomes.length === count

/** Opens an effect, and expects it to be the only one that its room records. */
const sending = (effect, outcome, more) => ({
  method: 'send',
  args: [[effect]],
  until: hasOutcomes(1),
  has: { outcomes: [outcome], outbox: {} },
  ...more,
})

const mail = (args) => ({ run: 'mail', args })

const isGone = (state) => state === undefined

const noticed =
  (pattern) =>
  (_, { notice }) =>
    pattern.test(notice)

/** A timer fires only after the leader has read the room's agenda. */
const RING = set({ due: 0 }, { until: (state) => state?.due === null })

/** In the order of their bytes, which differs from that of UTF-16 and that of an object's keys. */
const NAMES = [
  ' a/b?c=%20 ',
  '"\\',
  '12',
  '9',
  '__proto__',
  'constructor',
  'toJSON',
  'é'.repeat(64),
  '～',
  '😀',
]

const ROOMS = [
  ...[undefined, 'anna'].flatMap((user) =>
    inRoom('new', [
      { user, method: 'nothing', lists: [] },
      { user, method: 'refuse', code: 'rejected', lists: [] },
      { user, method: 'fail', code: 'failed', lists: [] },
      { user, method: 'crash', code: 'failed', lists: [] },
    ]),
  ),
  { room: 'new', user: 'anna', method: 'ring', code: 'failed', lists: [] },
  { room: 'new', user: 'anna', view: 'table', value: ['new', 0], lists: [] },
  ...inRoom('new', [
    { method: 'add', args: [2], value: { by: 2, room: 'new' } },
    { method: 'crash', code: 'failed', has: { n: 2 }, lists: ['new'] },
  ]),
  ...inRoom('new', [
    set({ isClosed: true }, { until: isGone, lists: [] }),
    { user: 'anna', view: 'table', value: ['new', 0] },
    { method: 'add', args: [1], has: { n: 1 } },
    set({ isClosed: true }, { until: isGone }),
  ]),
  ...['', 'a\nb', '\u0085', `${'é'.repeat(64)}a`, '$serde_json::private::RawValue', undefined].map(
    (room) => ({ room, method: 'add', args: [1], code: 'invalid' }),
  ),
  ...['', 'a\nb', '\ud800', 12].flatMap((room) => [
    { room, user: 'anna', method: 'add', args: [1], code: 'invalid' },
    { room, user: 'anna', view: 'table', code: 'invalid' },
  ]),
  ...NAMES.toReversed().flatMap((room, n) =>
    inRoom(room, [
      { user: 'anna', method: 'add', args: [n], has: { n } },
      { user: 'ben', view: 'table', value: [room, n] },
    ]),
  ),
  { room: '12', method: 'nothing', lists: NAMES, until: (_, { rooms }) => rooms === NAMES.length },
  { room: '9', ...set({ due: 3_600_000 }) },
  { room: '12', ...set({ due: 0, refuses: true }, { until: noticed(/room "12".*not now/) }) },
  { room: '__proto__', ...RING, has: { rang: '__proto__' } },
  { room: '12', ...set({ refuses: false }, { until: RING.until, has: { rang: '12' } }) },
  { room: '9', method: 'nothing', has: { due: 3_600_000 } },
  {
    room: '__proto__',
    ...set({ isClosed: true }, { until: isGone, lists: NAMES.filter((name) => name !== '__proto__') }),
  },
]

const RESULTS = [{ z: [1, 'Zoë 名', null], a: {}, 2: true }, 'text', 0, false]

const EFFECTS = [
  ...RESULTS.map((result, n) =>
    sending(mail({ result }), { result }, { room: `result ${n}`, user: 'anna', attempts: 1 }),
  ),
  {
    room: '__proto__',
    ...sending(
      { run: 'mail', note: 'other properties are allowed' },
      { result: null },
      { has: { by: ['__proto__', null] } },
    ),
  },
  {
    room: 'refused',
    ...sending(mail({ statuses: [422] }), { error: 'the receiver answered 422' }, { attempts: 1 }),
  },
  { room: 'retried', ...sending(mail({ statuses: [500], result: 1 }), { result: 1 }, { attempts: 2 }) },
  { room: 'in time', ...sending({ ...mail({ result: 1 }), until: 3_600_000.5 }, { result: 1 }) },
  { room: 'too late', ...sending({ ...mail(), until: -1 }, { error: 'no result in time' }, { attempts: 0 }) },
  ...inRoom('no runner', [
    {
      method: 'send',
      args: [[{ run: 'toString' }], { isClosed: true }],
      until: (_, { effects }) => effects.some(({ kind, stuck }) => kind === 'toString' && stuck === 1),
    },
    RING,
    set({ outbox: {} }, { until: isGone }),
  ]),
  ...inRoom('invalid', [
    {
      method: 'send',
      args: [[{ ...mail(), until: '60000' }, mail({ result: 1 })], {}],
      until: hasOutcomes(1),
      has: { outcomes: [{ result: 1 }] },
    },
    set(
      {},
      {
        until: noticed(
          /1 effect is stuck, of the kind "mail": room "invalid": the effect .* has "60000" as `until`/,
        ),
      },
    ),
    set({ outbox: {} }, { until: (_, { effects }) => effects.every(({ stuck }) => stuck === 0) }),
  ]),
  ...inRoom('rejects', [
    {
      method: 'send',
      args: [[mail({ result: 1 })], { refuses: true }],
      until: noticed(/room "rejects".*not now/),
      has: { outcomes: [] },
    },
    set({ refuses: false }, { until: hasOutcomes(1), has: { outcomes: [{ result: 1 }] }, attempts: 1 }),
  ]),
  ...inRoom('race', [
    {
      method: 'send',
      args: [
        [mail({ opens: 'sent', awaits: 'over', result: 'slow' }), mail({ awaits: 'sent', result: 'fast' })],
        { races: true },
      ],
      until: hasOutcomes(1),
    },
    { method: 'send', args: [[mail({ opens: 'over', result: 'next' })]], until: hasOutcomes(2) },
    { ...RING, has: { outcomes: [{ result: 'fast' }, { result: 'next' }], outbox: {} }, attempts: 3 },
  ]),
  { room: 'last words', method: 'send', args: [[mail()], { isClosed: true }], until: isGone, attempts: 1 },
  ...[['add', [3]], ['ring'], ['nothing', []]].map(([method, args]) => ({
    room: `calls ${method}`,
    method: 'send',
    args: [[{ run: 'room', args: { room: 'lobby', method, args } }]],
    until: hasOutcomes(1),
  })),
  { room: 'lobby', method: 'nothing', has: { n: 3, rang: 'lobby' } },
  ...[{ method: 'refuse' }, { room: '' }, { room: null }, { args: 1 }].map((wrong, n) => ({
    room: `wrong call ${n}`,
    method: 'send',
    args: [[{ run: 'room', args: { room: 'never', method: 'add', args: [1], ...wrong }, method: 'failed' }]],
    until: hasOutcomes(1),
    has: { outcomes: ['string'] },
  })),
]

const PRESENCE = [
  { room: 'none', user: 'ben', view: 'table', stays: true, lists: [] },
  ...inRoom('__proto__', [
    { method: 'add', args: [1] },
    { user: 'ben', view: 'secret', stays: true, code: 'rejected' },
    { user: 'cy', view: 'table', stays: true, presence: false, value: ['__proto__', 1] },
    { user: 'cy', view: 'table', once: true, value: ['__proto__', 1] },
    { user: 'cy', view: 'secret', once: true, code: 'rejected' },
    {
      user: 'anna',
      view: 'table',
      stays: true,
      until: ({ here }) => here.length > 0,
      has: { here: ['login:anna'], by: ['__proto__', null] },
      lists: ['__proto__'],
    },
    { user: 'anna', view: 'table', args: ['again'], stays: true },
    { user: 'anna', method: 'presence', args: [['login:cy'], []], code: 'failed' },
    {
      user: 'ben',
      view: 'table',
      stays: true,
      until: ({ here }) => here.length > 1,
      has: { here: ['login:anna', 'login:ben'] },
    },
  ]),
  {
    room: 'none',
    ...set({ here: [''] }, { until: ({ here }) => here.length > 1, has: { here: ['', 'login:ben'] } }),
  },
]

const NOTES = `{
  initialState: { notes: [] },
  methods: { add: ({ caller }, text) => ({ text, caller }), ring: () => ({ text: 'public here' }) },
  views: { table: ({ state }) => state.notes, count: ({ state }) => state.notes.length },
  reduce(state, { text }) { state.notes.push(text) },
}`

const WITH_KINDS = `const table = { ${Object.entries({
  ...TABLE,
  rooms: undefined,
  present: '({ here }) => here',
})
  .map(([name, text]) => `${name}: ${text}`)
  .join(',\n')} }
export const rooms = { table, notes: ${NOTES} }`

/** Both kinds have the methods `add` and `ring`, and the view `table`. */
const KINDS = [
  { room: 'table/a/b', user: 'anna', method: 'add', args: [2], has: { n: 2 } },
  {
    room: 'notes',
    user: 'anna',
    method: 'add',
    args: [2],
    has: { notes: [2] },
    lists: ['notes', 'table/a/b'],
  },
  { room: 'table/a/b', user: 'anna', method: 'ring', code: 'failed' },
  { room: 'notes/1', user: 'anna', method: 'ring', has: { notes: ['public here'] } },
  { room: 'notes', user: 'anna', view: 'table', value: [2] },
  { room: 'notes/new', user: 'anna', view: 'count', once: true, value: 0 },
  { room: 'table/new', user: 'anna', view: 'table', value: ['table/new', 0] },
  { room: 'table/a/b', user: 'anna', view: 'count', code: 'failed' },
  { room: 'notes', method: 'set', args: [{}], code: 'invalid' },
  ...['chair/1', 'tables', '/table', 'constructor/1'].map((room) => ({
    room,
    method: 'add',
    args: [1],
    code: 'invalid',
  })),
  ...inRoom('table/timer', [
    { ...RING, has: { rang: 'table/timer' } },
    set({ isClosed: true }, { until: isGone }),
  ]),
  { room: 'table/mail', ...sending(mail({ result: 1 }), { result: 1 }, { attempts: 1 }) },
  {
    room: 'table/call',
    method: 'send',
    args: [[{ run: 'room', args: { room: 'notes', method: 'add', args: ['sent'] } }]],
    until: hasOutcomes(1),
  },
  {
    room: 'notes',
    user: 'ben',
    view: 'table',
    value: [2, 'sent'],
    lists: ['notes', 'notes/1', 'table/a/b', 'table/call', 'table/mail'],
  },
]

/** A node's own functions throw for these mistakes, and a port answers. */
const KINDS_THROUGH_PORTS = [
  { room: 'notes', user: 'anna', method: 'set', args: [{}], code: 'failed' },
  { room: 'chair/1', user: 'anna', method: 'add', args: [1], code: 'failed' },
  { room: 'chair/1', user: 'anna', view: 'table', code: 'failed', lists: [] },
  ...['notes', 'table/a'].map((room) => ({ room, method: 'add', args: [1] })),
  { room: 'notes', user: 'anna', view: 'table', stays: true },
  {
    room: 'table/a',
    user: 'anna',
    view: 'table',
    stays: true,
    until: ({ here }) => here.length > 0,
    has: { here: ['login:anna'] },
  },
]

/** Returns a hook whose result the state's `wrong` selects. */
function wrongHook(hook, otherwise) {
  const cases = WRONG_RESULTS.flatMap(([name, result], n) =>
    name === hook ? `if (wrong === ${n}) return ${result}` : [],
  )
  return `({ wrong }) => {
    const [ID, EFFECT] = ['0f8fad5b-d9cb-469f-a165-70867728950e', { run: 'mail', method: 'sent' }]
    ${cases.join('\n')}
    return ${otherwise}
  }`
}

/** Expects a warning for each of these exports. */
const warnsOf = (...names) => ({
  until: (_, { log }) =>
    names.every((name) => log.some((line) => new RegExp(`[\`"]${name}[\`"].*ignored`).test(line))),
})

/** Steps that would run an effect and end the room, if those exports counted. */
const IGNORED = [
  { method: 'send', args: [[mail()], { isClosed: true }] },
  { method: 'sent', args: ['id', { result: 1 }], code: 'invalid' },
  set({ due: 0, outbox: {} }, { until: RING.until, attempts: 0 }),
]

const WAKE_BY_SET = "({ due }) => (due === null ? null : { at: due, method: 'set', args: [{ due: null }] })"

const ROOT = path.join(PACKAGE, '../..')

/** `cargo build --workspace --examples` builds it. */
const BENCH_SERVER = path.resolve(
  ROOT,
  process.env.CARGO_TARGET_DIR ?? 'target',
  'debug/examples/bench_server',
)

/** The benchmark's table with presence. The Rust table tracks it from the first call of `track` on. */
const TRACKED_TABLE = `
  import * as table from './table.js'
  export const { rooms, methods, views } = table
  export const initialState = { ...table.initialState, here: [] }
  const track = (_, arrived, left) => ({ arrived, left })
  export const internal = { track, presence: track }
  export const present = ({ here }) => here
  export function reduce(state, action) {
    if (action.left) state.here = [...state.here.filter((user) => !action.left.includes(user)), ...action.arrived]
    else table.reduce(state, action)
  }`

const TABLE_AND_BANK = `
  import * as table from './table.js'
  const bank = {
    initialState: { notice: 0 },
    methods: {
      announce: ({ reject }, notice) => (notice === 13 ? reject('an unlucky number') : { notice }),
      relay: ({ state, read, also }, notice, room) => (also(room, 'announce', [state.notice + read(room).notice]), { notice }),
    },
    reduce: (_, action) => action,
    views: { notice: ({ state }) => state.notice, other: ({ read }, room) => read(room).notice },
  }
  export const rooms = { table, bank }`

/** Derives its timer and its effects from the state, as the benchmark's table in Rust does. */
const DERIVED_WORK = `
  export const rooms = true
  export const initialState = { counter: 0, due: null, outbox: {} }
  export const methods = { arm: (_, due) => ({ due }), send: ({ uuid }) => ({ queued: uuid() }) }
  export const internal = { ring: () => ({ rang: true }), sent: (_, id) => ({ sent: id }) }
  export const views = { counter: ({ state }) => state.counter }
  export const wake = ({ due }) => due && { time: due, method: 'ring' }
  export const effects = ({ outbox }) => outbox
  export function reduce(state, { due, queued, rang, sent }) {
    if (due) state.due = due
    if (queued) state.outbox[queued] = { run: 'hook', args: { winner: 0 }, method: 'sent' }
    if (rang) state.due = null
    if (sent) delete state.outbox[sent]
    if (rang || sent) state.counter += 1
  }`

/** The benchmark's table in Rust, and a counterpart in JavaScript. Their actions differ, and their states have only `keys` in common. */
const benchmark = (contents, keys, steps, container = 'table') => ({
  titles: IN.rust,
  program: ['env', `BENCH_CONTAINER=${container}`, BENCH_SERVER],
  source: buildSync({
    stdin: { contents, resolveDir: path.join(ROOT, 'bench/cards/containers') },
    bundle: true,
    format: 'esm',
    write: false,
  }).outputFiles[0].text,
  common: ({ outcome: { code, message, action }, state, ...rest }, { view }) => ({
    ...rest,
    outcome: { code, message, action: view && action },
    state: Object.fromEntries(
      Object.entries(state).map(([room, own]) => [
        room,
        Object.fromEntries(keys.map((key) => [key, own[key]])),
      ]),
    ),
  }),
  steps,
})

export const SCENARIOS = {
  'rooms: creation, names, timers and ends': { source: table(), steps: ROOMS },
  'effects: results, errors, races and calls in other rooms': {
    source: table({
      internal: `{ ...${TABLE.internal}, failed: (_, id, { error }) => ({ id, outcome: typeof error }) }`,
    }),
    kinds: ['mail'],
    steps: EFFECTS,
  },
  'presence: users arrive by views of existing rooms': {
    source: table({ present: '({ here }) => here' }),
    titles: IN.ports,
    steps: PRESENCE,
  },
  'kinds: each has its own methods, views, timer and effects': {
    source: WITH_KINDS,
    kinds: ['mail'],
    steps: KINDS,
  },
  'kinds: users reach only their kind': {
    source: WITH_KINDS,
    kinds: ['mail'],
    titles: IN.ports,
    steps: KINDS_THROUGH_PORTS,
  },
  'hooks: the status reports wrong results': {
    source: table({
      effects: wrongHook('effects', 'undefined'),
      present: wrongHook('present', '[]'),
      ended: wrongHook('ended', 'null'),
    }),
    titles: IN.operators,
    kinds: ['mail'],
    steps: inRoom(
      'a',
      WRONG_RESULTS.flatMap(([hook, result], wrong) => [
        set(
          { wrong },
          {
            result,
            until: noticed(new RegExp(`room "a".*${hook.replace(/s$/, '')}`)),
            attempts: 0,
            lists: ['a'],
          },
        ),
        set({ wrong: null }, { until: (_, { notice }) => !/room "a"/.test(notice) }),
      ]),
    ),
  },
  'Rust: rooms and views': benchmark(
    "export * from './table.js'",
    ['counter', 'top', 'seats', 'hands'],
    [
      { room: 'a', user: 'anna', method: 'move', args: [0, 1], code: 'rejected', lists: [] },
      { room: 'a', user: 'anna', view: 'table', code: 'rejected', lists: [] },
      ...['', undefined].map((room) => ({ room, method: 'sit', args: [0], code: 'invalid' })),
      ...NAMES.flatMap((room, n) =>
        inRoom(room, [
          { user: 'anna', method: 'sit', args: [0] },
          { user: 'anna', method: 'move', args: [n, 51] },
        ]),
      ),
      ...inRoom('__proto__', [
        { user: 'anna', view: 'table' },
        { user: 'ben', method: 'sit', args: [0], code: 'rejected', lists: NAMES },
      ]),
    ],
  ),
  'Rust: presence': benchmark(
    TRACKED_TABLE,
    ['seats', 'here'],
    inRoom('a', [
      { method: 'track', args: [[], []] },
      { user: 'anna', method: 'track', args: [['login:cy'], []], code: 'failed' },
      { user: 'ben', view: 'table', stays: true, code: 'rejected' },
      { user: 'anna', method: 'sit', args: [0] },
      {
        user: 'anna',
        view: 'table',
        stays: true,
        until: ({ here }) => here.length > 0,
        has: { here: ['login:anna'] },
      },
      // A refused view makes its user present once it gets a value.
      {
        user: 'ben',
        method: 'sit',
        args: [1],
        until: ({ here }) => here.length > 1,
        has: { here: ['login:anna', 'login:ben'] },
      },
      // A recorded user without a view leaves.
      {
        method: 'track',
        args: [['login:cy'], []],
        until: ({ here }) => here.length < 3,
        has: { here: ['login:anna', 'login:ben'] },
      },
    ]),
  ),
  'Rust: kinds': benchmark(
    TABLE_AND_BANK,
    ['counter', 'seats', 'notice'],
    [
      ...inRoom('table/1', [
        { user: 'anna', method: 'sit', args: [0] },
        { user: 'anna', method: 'move', args: [0, 51] },
        { user: 'anna', view: 'table' },
      ]),
      ...inRoom('bank', [
        { user: 'anna', method: 'announce', args: [7], has: { notice: 7 } },
        { user: 'ben', view: 'notice', once: true, value: 7 },
      ]),
      { room: 'table/2', user: 'anna', view: 'table', code: 'rejected' },
      ...['bank', 'chair/1'].flatMap((room) =>
        inRoom(room, [
          { user: 'anna', method: 'sit', args: [0], code: 'failed' },
          { user: 'anna', view: 'table', code: 'failed' },
          { method: 'sit', args: [0], code: 'invalid', lists: ['bank', 'table/1'] },
        ]),
      ),
      ...inRoom('bank', [
        {
          user: 'anna',
          method: 'relay',
          args: [6, 'bank/2'],
          has: { notice: 6 },
          lists: ['bank', 'bank/2', 'table/1'],
        },
        { user: 'anna', method: 'relay', args: [1, 'bank/2'], code: 'rejected', has: { notice: 6 } },
        ...['bank', 'chair/1', 'table/1'].map((other) => ({
          user: 'anna',
          method: 'relay',
          args: [1, other],
          code: 'failed',
          has: { notice: 6 },
        })),
        ...[
          ['bank/2', 7],
          ['bank/3', 0],
        ].map(([other, value]) => ({ user: 'ben', view: 'other', args: [other], value })),
      ]),
    ],
    'kinds',
  ),
  'Rust: timers and effects': {
    kinds: ['hook'],
    ...benchmark(
      DERIVED_WORK,
      ['counter', 'due'],
      [
        { room: 'later', method: 'arm', args: [Date.now() + 86_400_000] },
        ...inRoom('12', [
          { user: 'anna', method: 'ring', code: 'failed', lists: ['later'] },
          { method: 'arm', args: [1], until: ({ counter }) => counter === 1 },
          { user: 'anna', method: 'send', until: ({ counter }) => counter === 2, attempts: 1 },
        ]),
      ],
    ),
  },
}

/** These read the warnings of the process, so they must run one at a time. */
export const WRONG_EXPORTS = {
  'exports: wrong forms leave a container without hooks': {
    source: table({ rooms: null, effects: null, ended: null, views: null, wake: WAKE_BY_SET }),
    titles: IN.operators,
    steps: [
      {
        method: 'add',
        args: [1],
        value: { by: 1, room: null },
        ...warnsOf('views', 'internal'),
      },
      { room: 'a', method: 'add', args: [1], code: 'invalid' },
      ...IGNORED,
    ],
  },
  'exports: wrong forms leave rooms without hooks': {
    source: table({ internal: '{ sent: 1 }', effects: '1', present: '[]', ended: 'true', wake: WAKE_BY_SET }),
    titles: IN.operators,
    steps: inRoom('a', [
      { method: 'add', args: [1], ...warnsOf('views', 'effects', 'present', 'ended') },
      ...IGNORED,
    ]),
  },
}
