// A container whose calls and views reach other rooms, and the steps to run in it.

/** A plan is `{ read, also, action }`: the rooms to read, the arguments of each `also`, and the action to return. */
export const ACROSS = `
function run({ room, caller, claims, read, also, reject }, plan) {
  for (const args of plan.also ?? []) also(...args)
  const seen = plan.read?.map((name) => read(name).n)
  if (plan.rejects) reject('no', { room })
  if (plan.fails) null.x
  if (plan.tampers) read('box/a').n = -1
  if (plan.isOdd) also('box/b', 'run', [{ action: { n: NaN } }])
  if (plan.isLarge) return { text: 'x'.repeat(600_000) }
  return plan.action && { ...plan.action, ...seen && { seen }, ...plan.signs && { by: [room, caller, claims?.roles ?? null] } }
}
const box = {
  initialState: { n: 0 },
  methods: { run, nameless: ({ also, uuid }) => also('box/' + uuid(), 'hidden', [{ action: { isClosed: true } }]) },
  internal: { hidden: run },
  views: {
    sum: ({ state, read }, ...names) => names.reduce((sum, name) => sum + read(name).n, state.n),
    secret: ({ read, caller, reject }) => (read('org').members.includes(caller) ? 'open' : reject('not a member')),
    changing: ({ also }) => also('box/a', 'run', [{}]),
  },
  wake: ({ plan }) => plan && { at: 0, method: 'hidden', args: [plan] },
  ended: ({ isClosed }) => isClosed,
  reduce(state, action) {
    Object.assign(state, action)
    if (action.crashes) throw new TypeError('crashed')
  },
}
const org = { initialState: { n: 100, members: [] }, methods: {}, internal: { set: (_, members) => ({ members }) }, reduce: (state, action) => ({ ...state, ...action }) }
export const rooms = { box, org }`

/** Returns the arguments of `also` for a plan in a box. */
const to = (box, plan) => [`box/${box}`, 'hidden', [plan]]

const call = (box, plan, more) => ({ room: `box/${box}`, method: 'run', args: [plan], ...more })

const holds = (box, has, more) => call(box, {}, { has, ...more })

const hasThreeRooms = (_, { whole }) => Object.keys(whole).length === 3

const boxes = (count) => Array.from({ length: count }, (_, nth) => `box/${nth}`)

const AFTER_FAILURES = { has: { n: 1 }, lists: ['box/a', 'box/b', 'box/c'] }

const STEPS = [
  call(
    'a',
    { action: { n: 1 }, also: [to('b', { action: { n: 2 }, read: ['box/a', 'org'], signs: true })] },
    { user: 'anna', lists: ['box/a', 'box/b'] },
  ),
  holds('b', { n: 2, seen: [0, 100], by: ['box/b', 'login:anna', ['host']] }),
  call(
    'none',
    { also: [to('b', { also: [to('c', { action: { n: 3 }, signs: true })] })] },
    { lists: ['box/a', 'box/b', 'box/c'] },
  ),
  holds('c', { n: 3, by: ['box/c', null, null] }),
  call(
    'a',
    { also: [to('none', {})], read: ['box/a', 'box/b', 'box/none'], action: {} },
    { has: { seen: [1, 2, 0] } },
  ),
  ...[undefined, 'anna'].map((user) =>
    call(
      'a',
      { action: { n: 9 }, also: [to('new', { action: {} }), to('b', { rejects: true })] },
      { user, code: 'rejected', ...AFTER_FAILURES },
    ),
  ),
  call('a', { rejects: true, also: [to('b', { fails: true })] }, { code: 'rejected' }),
  ...[
    { also: [to('new', { action: {} }), to('b', { fails: true })] },
    { also: [to('new', { action: {} }), to('b', { action: { crashes: true } })] },
    { also: [to('new', { isLarge: true }), to('b', { isLarge: true })] },
    { also: [to('a', {})] },
    { also: [to('b', {}), to('b', {})] },
    { also: [to('b', { also: [to('a', {})] })] },
    ...[
      ['box/b', 'unknown'],
      ['box/b', 'toString'],
      ['org', 'run'],
      ['chair/1', 'run'],
      ['', 'run'],
      [1, 'run'],
      ['box/b'],
      ['box/b', 'run', {}],
    ].map((args) => ({ also: [args] })),
    ...['chair/1', '', 'box/\n', null].map((name) => ({ read: [name] })),
    { read: boxes(16) },
    { read: boxes(15), also: [to('b', {})] },
    { also: [to('b', { tampers: true })] },
    { isOdd: true },
  ].map((plan) => call('a', { action: { n: 9 }, ...plan }, { code: 'failed', ...AFTER_FAILURES })),
  call('a', { read: [...boxes(15), ...boxes(15), 'box/a'] }),
  { room: 'box/a', user: 'anna', method: 'nameless', until: hasThreeRooms },

  { room: 'box/a', user: 'anna', view: 'sum', args: ['box/b', 'box/none', 'org'], value: 103 },
  { room: 'box/none', user: 'anna', view: 'sum', args: ['box/c'], once: true, value: 3 },
  ...[boxes(16), ['chair/1']].map((args) => ({
    room: 'box/a',
    user: 'anna',
    view: 'sum',
    args,
    code: 'failed',
  })),
  { room: 'box/a', user: 'anna', view: 'changing', code: 'failed' },
  { room: 'box/a', user: 'anna', view: 'secret', once: true, code: 'rejected' },
  call('a', { also: [['org', 'set', [['login:anna']]]] }),
  { room: 'box/a', user: 'anna', view: 'secret', once: true, value: 'open' },

  call(
    'a',
    { action: { plan: { action: { plan: null }, also: [to('c', { action: { n: 4 } })] } } },
    { until: ({ plan }) => plan === null },
  ),
  holds('c', { n: 4 }),
  call(
    'a',
    { also: [to('c', { action: { isClosed: true } })] },
    { until: hasThreeRooms, lists: ['box/a', 'box/b', 'org'] },
  ),
]

export const ACROSS_SCENARIOS = {
  'across rooms: reads, joint actions, failures and timers': { source: ACROSS, steps: STEPS },
}
