// Containers with mutations, their results, timers and effects, and the steps to run in them.

/** Mutations, each with the code of its outcome, or else with the value that `perform` gives an operator. */
export const MUTATIONS = [
  ['(c) => ++c.state.n', { value: 1 }],
  ['(c) => { c.state.n += 1 }', { value: null }],
  ['(c) => c.state.n', { value: 2 }],
  ['() => {}', { value: null }],
  ['(c) => c.reject("no", c.state)', { code: 'rejected' }],
  ['() => false', { value: false }],
  [
    "() => ({ room: 'a', parts: [], $result: [1], patch: [] })",
    { value: { room: 'a', parts: [], $result: [1], patch: [] } },
  ],
  ['(c) => { c.state.list.push({ a: 1 }); return c.state.list.at(-1) }', { value: { a: 1 } }],
  ["(c) => { c.state.n = -1; c.reject('no', { n: c.state.n }) }", { code: 'rejected' }],
  ["(c) => { c.state.n = -1; return new Error('no') }", { code: 'rejected' }],
  ['(c) => { c.state.n = -1; null.x }', { code: 'failed' }],
  ['(c) => { c.state.n = -1; return NaN }', { code: 'failed' }],
  ['async (c) => { c.state.n = -1 } /* unpredictable */', { code: 'failed' }],
  ['(c) => { c.state.n = new Date(0) }', { code: 'failed' }],
  ['(c) => { c.state = { n: -1 } }', { code: 'failed' }],
  ['(c) => { c.state.$conflux = { order: [] } } /* unpredictable */', { code: 'failed' }],
  ["(c) => { c.state.n = -1; return 'x'.repeat(65_535) } /* unpredictable */", { code: 'failed' }],
  ["(c) => { c.state.n = 'x'.repeat(1 << 20) } /* unpredictable */", { code: 'failed' }],
  ["(c) => { c.state.map = { z: 1, ...c.state.map, 7: 1, 'a/b~': 1 } }", { value: null }],
  ['(c) => { const { n } = c.state; delete c.state.n; c.state.n = n }', { value: null }],
  [
    '(c) => { c.state.list = Array.from({ length: 300 }, (_, i) => ({ i: (i * 7) % 300 })) }',
    { value: null },
  ],
  ['(c) => { c.state.list.sort((a, b) => a.i - b.i) }', { value: null }],
  [
    '(c) => { c.state.list = c.state.list.flatMap((it) => (it.i % 3 ? (it.i % 5 ? [] : [it.i]) : [it])) }',
    { value: null },
  ],
  ["(c) => { c.schedule('t', 9e12, 'f0') }", { value: null }],
  ['(c) => Object.keys(c.state).sort()', { value: ['list', 'map', 'n'] }],
  ['(c) => { const { n } = c.state; delete c.state.list; c.state.list = [n] }', { value: null }],
  ["(c) => { c.schedule('t', 9e12, 'missing') }", { code: 'failed' }],
  ["(c) => { c.schedule(1, 9e12, 'f0') }", { code: 'failed' }],
  ["(c) => { c.schedule('t', new Date(0), 'f0') }", { code: 'failed' }],
  ["(c) => { c.schedule('t', 9e12, 'f0', [NaN]) }", { code: 'failed' }],
  ["(c) => { c.run('mail', 1, { done: 'missing' }) }", { code: 'failed' }],
  ["(c) => { c.run('mail', 1, { timeout: 5 }) }", { code: 'failed' }],
  ["(c) => { c.run('mail', 1, { until: c.time }) }", { code: 'failed' }],
  ["(c) => { c.cancel(c.run('mail')); c.cancel('t'); c.cancel('constructor') }", { value: null }],
].map(([written, expected]) => Object.assign(expected, { written }))

/** A plan says what a mutation does. */
export const PLANNED = `
function run(c, plan) {
  if (plan.note !== undefined) c.state.notes.push(plan.note)
  if (plan.signs) c.state.by = [c.room, c.caller]
  if (plan.closes) c.state.isClosed = true
  for (const args of plan.also ?? []) c.also(...args)
  for (const [id, time, next] of plan.schedule ?? []) c.schedule(id, time, 'hidden', [next])
  for (const id of plan.cancel ?? []) c.cancel(id)
  for (const [kind, args, options] of plan.run ?? []) c.run(kind, args, options)
  if (plan.rejects) c.reject('no')
  if (plan.fails) null.x
  return plan.reads ? c.read(plan.reads) : plan.result
}
const box = {
  initialState: { notes: [] },
  mutations: { run },
  internalMutations: {
    hidden: run,
    done(c, outcome, args) {
      c.state.notes.push([outcome, args.answer ?? null, c.caller])
      if (args.rejects) c.reject('no')
    },
  },
  methods: { act: ({ state, also }, queued) => { if (queued) also(...queued); return { keys: Object.keys(state), result: 'secret', patch: [] } } },
  reduce: (state, action) => ({ ...state, seen: [action.keys, Object.keys(state)] }),
  views: { all: ({ state }) => state },
  invariant: (state) => !('$conflux' in state),
  ended: ({ isClosed }) => isClosed,
}
const plain = { initialState: { n: 0 }, methods: {}, internal: { add: () => 1 }, reduce: ({ n }) => ({ n: n + 1 }) }
export const rooms = { box, plain }`

const call = (box, plan, more) => ({ room: `box/${box}`, method: 'run', args: [plan], ...more })

const to = (box, plan) => [`box/${box}`, 'hidden', [plan]]

const hasNotes = (count) => (state) => state?.notes.length === count && state.$conflux === undefined

const LATER = 9e12

const RESULTS = [
  call('a', { result: 7 }, { user: 'anna', returns: true, value: 7, lists: [] }),
  call('a', { result: null }, { user: 'anna', returns: true, value: null, lists: [] }),
  call(
    'a',
    { note: 1, signs: true, result: { id: 1 } },
    { user: 'anna', returns: true, value: { id: 1 }, has: { by: ['box/a', 'login:anna'] } },
  ),
  // The result of a queued mutation is dropped, and the call's own room is not created.
  call(
    'none',
    { also: [to('b', { note: 2, result: 'dropped' })] },
    { value: null, lists: ['box/a', 'box/b'] },
  ),
  call(
    'none',
    { result: 1, also: [to('b', { note: 3 }), ['plain/1', 'add']] },
    { user: 'anna', returns: true, value: 1, lists: ['box/a', 'box/b', 'plain/1'] },
  ),
  call(
    'a',
    { note: 'lost', also: [to('b', { note: 'lost', rejects: true })] },
    { code: 'rejected', has: { notes: [1] } },
  ),
  // `read` and queued mutations see the state before the call.
  call('a', { note: 4, reads: 'box/a' }, { value: { notes: [1], by: ['box/a', 'login:anna'] } }),
  {
    room: 'box/a',
    method: 'act',
    args: [to('b', { note: 5 })],
    value: { keys: ['notes', 'by'], result: 'secret', patch: [] },
  },
  call('b', {}, { has: { notes: [2, 3, 5] } }),
  { user: 'anna', room: 'box/a', method: 'hidden', args: [{}], code: 'failed' },
  call(
    'a',
    { also: [['box/b', '(reschedule)', [{ id: 'x', timer: { time: 0, mutation: 'hidden', args: [{}] } }]]] },
    { code: 'failed' },
  ),
]

/** A time at which a timer is due. */
const PAST = 1e12

const TIMERS = [
  // Equal times keep their order, the same id replaces a timer, and a rejection holds up no other timer.
  call(
    'a',
    {
      schedule: [
        ['third', PAST + 2, { note: 3, signs: true }],
        ['moved', 0, { note: 'replaced' }],
        ['first', PAST + 1, { note: 1 }],
        ['rejects', PAST + 1, { note: 'lost', rejects: true }],
        ['elsewhere', PAST + 1, { note: 'lost', also: [to('b', { rejects: true })] }],
        ['second', PAST + 1, { note: 2, result: 'dropped' }],
        ['moved', PAST + 3, { note: 4, schedule: [['moved', PAST + 4, { note: 5 }]] }],
        ['cancelled', 0, { note: 'cancelled' }],
      ],
      cancel: ['cancelled'],
    },
    { user: 'anna', until: hasNotes(5), has: { notes: [1, 2, 3, 4, 5], by: ['box/a', null] } },
  ),
  call('a', { schedule: [['lost', 0, { note: 'lost' }]], rejects: true }, { code: 'rejected' }),
  // No function sees the schedule, and a reducer that returns a new state keeps it.
  call('b', { schedule: [['later', LATER, {}]] }),
  { user: 'anna', room: 'box/b', view: 'all', value: { notes: [] } },
  call('a', { reads: 'box/b' }, { value: { notes: [] } }),
  {
    room: 'box/b',
    method: 'act',
    has: { seen: [['notes'], ['notes']] },
    until: (state) => state.$conflux.order[0] === 'later',
  },
  call('b', { cancel: ['later'] }, { until: hasNotes(0) }),
  // A timer that sets itself again for the past lets the others run.
  call(
    'b',
    {
      schedule: [
        [
          'step',
          PAST + 5,
          { note: 1, schedule: [['step', PAST + 5, { note: 3, schedule: [['step', 0, { note: 4 }]] }]] },
        ],
        ['other', PAST + 6, { note: 2 }],
      ],
    },
    { until: hasNotes(4), has: { notes: [1, 2, 3, 4] } },
  ),
  // An ended room runs no scheduled calls.
  call(
    'c',
    { closes: true, schedule: [['never', 0, { also: [to('d', { note: 'ran' })] }]] },
    { until: (state) => state === undefined, lists: ['box/a', 'box/b'] },
  ),
]

/** The engines word a failure differently. */
const withoutFailures = (result) =>
  JSON.parse(JSON.stringify(result, (key, value) => (key === 'failures' ? Object.keys(value) : value)))

const FAILING_TIMER = [
  call(
    'a',
    {
      schedule: [
        ['fails', 0, { note: 'lost', fails: true }],
        ['next', PAST + 1, { note: 1 }],
      ],
    },
    {
      until: (state, { notice }) =>
        state.notes.length === 1 && /the timer "fails" has failed.*hidden: TypeError/.test(notice),
      has: { notes: [1] },
    },
  ),
  call(
    'a',
    { cancel: ['fails'] },
    { until: (state, { notice }) => state.$conflux === undefined && !/has failed/.test(notice) },
  ),
]

const EFFECTS = [
  call(
    'a',
    { run: [['mail', { answer: 1 }, { done: 'done' }]] },
    { user: 'anna', until: hasNotes(1), attempts: 1 },
  ),
  call('b', { run: [['mail', { answer: 2 }]] }, { until: hasNotes(0), attempts: 1 }),
  call(
    'c',
    { run: [['mail', { answer: 3, rejects: true }, { done: 'done' }]] },
    { until: hasNotes(0), attempts: 1 },
  ),
  call(
    'd',
    {
      run: [['room', { room: 'box/e', method: 'hidden', args: [{ note: 1, result: 2 }] }, { done: 'done' }]],
    },
    { until: hasNotes(1) },
  ),
  call('e', {}, { has: { notes: [1] } }),
  // An ended room finishes its effects.
  call(
    'f',
    { closes: true, run: [['mail', { answer: 4 }]] },
    { until: (state) => state === undefined, attempts: 1 },
  ),
]

export const MUTATION_SCENARIOS = {
  'mutations return results, and change several rooms together': { source: PLANNED, steps: RESULTS },
  'scheduled mutations run once and in order, and stay hidden': { source: PLANNED, steps: TIMERS },
  'a failing timer is reported and postponed': {
    source: PLANNED,
    steps: FAILING_TIMER,
    common: withoutFailures,
  },
  'the effects of mutations run, and are closed': { source: PLANNED, steps: EFFECTS, kinds: ['mail'] },
}
