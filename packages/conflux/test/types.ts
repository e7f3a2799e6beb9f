// Compiled and not run: what the types know.

import conflux from '..'
import { eventually, launch, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { keyValue, offline } from 'conflux/users/offline'

const channel = { name: 'memory' } as const

const words = conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  initialState: [] as string[],
  methods: {
    append({ state, reject }, word: string) {
      if (state.includes(word)) reject('known')
      return { type: 'APPEND' as const, word }
    },
  },
  reduce: (state, action) => [...state, action.word],
})

const all: string[] = words.getState()
const action: Promise<{ type: 'APPEND'; word: string } | null> = words.perform('append', ['foo'])
words.subscribe(({ index, state }) => {
  const place: number = index
  void [place, state.join()]
})
// @ts-expect-error: there is no such method
words.perform('prepend', ['foo'])
// @ts-expect-error: a word is a string
words.perform('append', [7])
// @ts-expect-error: it takes a word
words.perform('append')
// @ts-expect-error: it is called clusterSize
conflux({ id: 'a', clustersize: 1, channel, initialState: 0, methods: {}, reduce: (state) => state })
conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  initialState: { n: 0 },
  methods: {
    add({ state }) {
      // @ts-expect-error: methods only read the state
      state.n = 1
    },
  },
  reduce: (state) => state,
})
// @ts-expect-error: there is no such channel
conflux({ id: 'a', clusterSize: 1, channel: { name: 'pigeon' }, methods: {}, reduce: () => 0 })

const sums = conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  initialState: { n: 0 },
  methods: { add: (_, by: number) => ({ by }), clear: () => 0 },
  reduce: (state, { by }) => ({ n: state.n + by }),
})
// @ts-expect-error: the state's type is that of the first one, whatever the reducer makes of it
const name: string = sums.getState().n
sums.perform('clear')
sums.perform('add', [1], { requestId: 'x' }, (error, added) => {
  void [error, added?.by]
})

const of2016 = conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  methods: {
    add(by: number) {
      return this.getProvisionalState() > 9 ? new Error('full') : by
    },
  },
  reduce: (state: number = 0, by: number | null) => (by == null ? state : state + by),
})
const sum: number = of2016.getState()
const by: Promise<number | null> = of2016.perform('add', [1])

const seats = conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  initialState: { owners: {} as Record<number, string> },
  methods: { book: ({ caller }, seat: number) => ({ seat, caller }) },
  internal: { free: ({ state }, seat: number) => (seat in state.owners ? { seat } : null) },
  views: { isMine: ({ state, caller }, seat: number) => state.owners[seat] === caller },
  reduce: (state) => state,
})
const isMine: Promise<boolean> = seats.view('isMine', [1], { caller: 'anna', claims: { role: 'host' } })
const freed: Promise<{ seat: number } | null> = seats.perform('free', [1])
seats.perform('book', [1], { caller: 'anna' })
seats.listenForUsers({
  authenticate: async (token) => (token === '' ? null : { caller: token }),
  limits: { userRate: 5 },
})
// @ts-expect-error: there is no such view
seats.view('all', [], { caller: 'anna' })
// @ts-expect-error: a seat is a number
seats.view('isMine', ['1'], { caller: 'anna' })
// @ts-expect-error: a view needs a user
seats.view('isMine', [1], {})
// @ts-expect-error: null is not a user
seats.perform('book', [1], { caller: null })

const tables = conflux({
  id: 'a',
  clusterSize: 1,
  channel,
  rooms: true,
  initialState: { n: 0, outbox: {} as Record<string, conflux.Effect> },
  methods: { add: ({ room }, step: number) => ({ room, step }) },
  internal: { sent: (_, id: string, { error }: conflux.EffectOutcome) => ({ id, error }) },
  effects: ({ outbox }) => outbox,
  ended: ({ n }) => n > 9,
  reduce: (state) => state,
  runEffects: { mail: async (_, { key, signal }) => [key, signal.aborted] },
})
tables.room('t').perform('add', [tables.room('t').getState().n + tables.getState().t.n])
tables.subscribe(({ room, roomState }) => roomState && tables.perform('add', [roomState.n], { room }))
// @ts-expect-error: a call needs a room
tables.perform('add', [1])
// @ts-expect-error: this container has no rooms
seats.room('t')

const past: Promise<number> = tables
  .stateAt(1, { room: 't' })
  .then(({ state, history }) => state.n + history.first)
const seat: Promise<number | undefined> = seats
  .dryRun('book', [1], { caller: 'anna' })
  .then((dry) => dry.action?.seat)
seats.log({ rejected: true }).then(({ next }) => seats.log({ before: next }))
// @ts-expect-error: a dry run needs a room
tables.dryRun('add', [1])

void [past, seat, name, all, action, sum, by, isMine, freed]

const program = launch(['--version'], { env: { NODE_OPTIONS: undefined } })
const leader: Promise<string> = program.until('a leader', async () => program.log || null)
const checked: Promise<boolean> = eventually(() => program.status === 0, { timeout: 1 })
// @ts-expect-error: a condition is a function
void until('a leader', leader)
void checked

// Mutations: their results, and the names and arguments of their timers and effects.
{
  type State = { jobs: string[] }
  type Effects = { mail: { to: string } }
  type Call = conflux.MutationContext<State, Scheduled, Effects>
  type Scheduled = {
    remind(call: Call, job: string): void
    mailed(call: Call, outcome: conflux.EffectOutcome<string>, args: Effects['mail']): void
  }
  const internalMutations = {
    remind({ time, schedule }, job) {
      schedule(job, time + 1, 'remind', [job])
    },
    mailed({ state }, _outcome, { to }) {
      state.jobs.push(to)
    },
  } satisfies Scheduled
  const mutations = {
    add({ state, time, schedule, run }: Call, job: string) {
      schedule(job, time, 'remind', [job])
      run('mail', { to: job }, { done: 'mailed' })
      // @ts-expect-error: there is no such mutation
      schedule(job, time, 'remember', [job])
      // @ts-expect-error: a job is a string
      schedule(job, time, 'remind', [7])
      // @ts-expect-error: it takes a job
      schedule(job, time, 'remind')
      // @ts-expect-error: there is no such effect
      run('fax', { to: job })
      // @ts-expect-error: an address is a string
      run('mail', { to: 7 })
      // @ts-expect-error: it does not take an outcome
      run('mail', { to: job }, { done: 'remind' })
      return { id: state.jobs.push(job) }
    },
  }
  const app = {
    initialState: { jobs: [] } as State,
    mutations,
    internalMutations,
    views: { jobs: ({ state }: { state: State }) => state.jobs },
  }

  const page = connect<typeof app>('/')
  const inPage: Promise<{ id: number }> = page.perform('add', ['roof'])
  // @ts-expect-error: the id is a number
  const mistaken: Promise<{ id: string }> = page.perform('add', ['roof'])
  // @ts-expect-error: users cannot call it
  page.perform('remind', ['roof'])

  const node = conflux({ id: 'a', clusterSize: 1, channel, ...app })
  const inNode: Promise<{ id: number }> = node.perform('add', ['roof'])
  const nothing: Promise<null> = node.perform('remind', ['roof'])
  void [inPage, mistaken, inNode, nothing]
}

// The option `offline`: the names of views and methods, and their predictions.
{
  type State = { notes: string[] }
  const list = {
    initialState: { notes: [] } as State,
    mutations: { add: ({ state }: { state: State }, text: string) => void state.notes.push(text) },
    views: { notes: ({ state }: { state: State }) => state.notes },
  }
  const kinds = { rooms: { list } }
  const common = { user: () => null, version: '1', storage: keyValue(localStorage) }
  const plain = offline<typeof list>({
    ...common,
    views: ['notes'],
    methods: { add: { predict: (text) => ({ notes: (notes) => [...notes, text] }) } },
  })
  offline<typeof kinds>({ ...common, views: ['list/notes'], methods: { 'list/add': {} } })
  // @ts-expect-error: a name begins with its kind
  offline<typeof kinds>({ ...common, methods: { add: {} } })
  // @ts-expect-error: there is no such view
  offline<typeof list>({ ...common, views: ['note'] })
  // @ts-expect-error: a note is a string
  offline<typeof list>({ ...common, methods: { add: { predict: () => ({ notes: () => [7] }) } } })

  const page = connect<typeof list>('/', { offline: plain })
  const stored: Promise<void> = page.enqueue('add', ['milk'])
  // @ts-expect-error: a note is a string
  page.enqueue('add', [7])
  void [stored, page.outbox.failed.map((call) => call.error.code)]
}
