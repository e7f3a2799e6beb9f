/** Compares the cost of mutations with that of methods and a reducer. `cargo xtask bench writes` builds the program and runs this. */
import { isDeepStrictEqual } from 'node:util'
import { SEATS, played } from '../cards/cards.js'
import { spread, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'
import { cpuOf, fail } from '../launcher/processes.js'

const { chosen, ...run } = parseRun('writes', ['transfers', 'list', 'cards', 'sizes'])
const { conflux, rounds, scale } = run

// `--check` runs before the dependencies of this module are installed.
const { startCluster } = await import('../launcher/cluster.js')
const { measureSizes } = await import('./sizes.js')

/** @typedef {Awaited<ReturnType<typeof startCluster>>} Cluster */
/** @typedef {(nth: number) => Promise<unknown>} Caller makes its `nth` call, counted from 0 */

const ACCOUNTS = 100_000
const CALLERS = 256
const CALLS_PER_TURN = Math.ceil(40 * scale)

/** The clusters take turns within a round, because the speed of a machine can change by half within seconds. */
const TURNS = 4

/**
 * @typedef {object} Workload
 * @property {string} reducer the script with methods and a reducer
 * @property {string} mutations the script with mutations
 * @property {string} statePath where a node shows the state that both must reach
 * @property {(signIn: () => ReturnType<Cluster['signIn']>, number: number) => Promise<Caller>} connect
 */

/** @param {(number: number) => number | string} nameOf names an account @returns {Workload} */
const transfers = (nameOf) => ({
  reducer: 'containers/transfers-reducer.js',
  mutations: 'containers/transfers-mutations.js',
  statePath: '/state?linearizable=true',
  async connect(signIn, number) {
    const client = await signIn()
    return (nth) => {
      const from = ((nth * CALLERS + number) * 7919) % ACCOUNTS
      const to = (from * 31 + 1) % ACCOUNTS
      return client.perform('transfer', [nameOf(from), nameOf(to), 1])
    }
  },
})

/** @type {Record<string, Workload>} */
const WORKLOADS = {
  transfers: transfers((number) => `a${number}`),
  list: transfers((number) => number),
  cards: {
    reducer: '../cards/containers/table.js',
    mutations: '../cards/containers/table-mutations.js',
    statePath: '/state?linearizable=true&room=table-0',
    async connect(signIn, number) {
      // One user has all seats of a table.
      const room = (await signIn()).room(`table-${number}`)
      await Promise.all(SEATS.map((seat) => room.perform('sit', [seat])))
      return (nth) => room.perform('move', [nth % 13, (played(nth) + 1) % 52])
    },
  },
}

/** Starts a cluster for one form of a workload, and connects its callers. @param {string} name @param {'reducer' | 'mutations'} form */
async function prepare(name, form) {
  const workload = WORKLOADS[name]
  const cluster = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL(workload[form], import.meta.url),
    [],
    [0, 1, 2].map((nth) => `${name}-${form}-${nth}`),
  )
  const { leader, follower } = await cluster.roles()
  // The third node has the sockets, whose cost would hide the differences.
  const entry = cluster.nodes.find((node) => node !== leader && node !== follower)
  const callers = await Promise.all(
    Array.from({ length: CALLERS }, (_, number) => workload.connect(() => cluster.signIn(entry), number)),
  )
  let callsMade = 0

  /** Returns the CPU time of the leader and of the follower, in microseconds for each call. */
  async function turn() {
    const before = [leader, follower].map(({ pid }) => cpuOf(pid))
    await Promise.all(
      callers.map(async (call) => {
        for (let nth = 0; nth < CALLS_PER_TURN; nth++) await call(callsMade + nth)
      }),
    )
    callsMade += CALLS_PER_TURN
    if ((await cluster.roles()).leader !== leader) fail('the leader has changed')
    return [leader, follower].map(({ pid }, role) => (cpuOf(pid) - before[role]) / (CALLERS * CALLS_PER_TURN))
  }

  /** Returns the follower's state without the users' names, which differ between clusters. */
  async function state() {
    const response = await cluster.ask(workload.statePath, undefined, follower)
    return { ...response.state, seats: null }
  }

  await turn()
  return { turn, state }
}

const sizes = chosen.includes('sizes') ? await measureSizes(run) : ''

const rows = []
for (const name of chosen.filter((section) => section in WORKLOADS)) {
  const sides = [await prepare(name, 'reducer'), await prepare(name, 'mutations')]
  /** @type {number[][][]} the mean CPU time by round, side and role */
  const results = []
  for (let round = 0; round < rounds; round++) {
    console.log(`${name}: round ${round + 1} of ${rounds}, after ${Math.round(process.uptime())} s`)
    const means = sides.map(() => [0, 0])
    for (let nth = 0; nth < 2 * TURNS; nth++)
      for (const [role, cpu] of (await sides[nth % 2].turn()).entries()) means[nth % 2][role] += cpu / TURNS
    results.push(means)
  }
  if (!isDeepStrictEqual(await sides[0].state(), await sides[1].state()))
    fail('the forms have different states')
  for (const [role, title] of ['leader', 'follower'].entries()) {
    const reducer = results.map((means) => means[0][role])
    const mutations = results.map((means) => means[1][role])
    const ratios = mutations.map((cpu, round) => cpu / reducer[round])
    rows.push([`${name}, ${title}`, spread(reducer, 'µs'), spread(mutations, 'µs'), spread(ratios)])
  }
}
console.log(`\n${conflux}: three synced nodes and ${CALLERS} callers`)
console.log(table(['CPU time for each call', 'method and reducer', 'mutation', 'ratio'], rows))
console.log(sizes)
process.exit()
