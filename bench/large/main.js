/** Compares the cost of a post in a small and in a large room. `cargo xtask bench large` builds the program and runs this. */
import { shown, spread, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'
import { cpuOf, fail } from '../launcher/processes.js'

const { conflux, rounds, scale } = parseRun('large', ['posts'])

// `--check` runs before the dependencies of this module are installed.
const { startCluster } = await import('../launcher/cluster.js')

const SIZES = [200, Math.round(200_000 * scale)]
const VIEWERS = 300
const POSTS = 100

/** The clusters take turns within a round, because the speed of a machine can change by half within seconds. */
const TURNS = 4

/** The number of messages that one call adds, far below the time limit of a script. */
const FILL = 10_000

/** Starts a cluster with one room of this size, and connects its viewers. @param {number} size */
async function prepare(size) {
  const { ask, nodes, signIn } = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('containers/chat.js', import.meta.url),
    [],
    [0, 1, 2].map((nth) => `n${size}-${nth}`),
  )
  const resize = (/** @type {number} */ length) =>
    ask('/perform', { room: 'chat', method: 'resize', args: [length] })
  for (let length = 0; length < size; length += FILL) await resize(Math.min(size, length + FILL))
  /** @type {{ text: string, missing: Set<object>, done: (value?: unknown) => void }} */
  let awaited = { text: '', missing: new Set(), done() {} }
  const viewers = await Promise.all(
    Array.from({ length: VIEWERS }, async () => {
      const room = (await signIn()).room('chat')
      await room.perform('markRead')
      const viewer = { room, latest: room.view('latest'), unread: room.view('unread') }
      await Promise.all([viewer.latest.ready(), viewer.unread.ready()])
      viewer.latest.subscribe(() => {
        if (
          viewer.latest.get().at(-1).text === awaited.text &&
          awaited.missing.delete(viewer) &&
          awaited.missing.size === 0
        )
          awaited.done()
      })
      return viewer
    }),
  )
  let posted = 0
  const cpu = () => nodes.reduce((sum, { pid }) => sum + cpuOf(pid), 0) / 1000

  /** Posts messages, each once all viewers have the last one. Returns the nodes' CPU time and the duration, in milliseconds for each post. */
  async function turn() {
    const begun = performance.now()
    const cpuBefore = cpu()
    for (let nth = 0; nth < POSTS; nth++) {
      const text = `post ${(posted += 1)} `.padEnd(80, '.')
      const seen = new Promise((done) => {
        awaited = { text, missing: new Set(viewers), done }
      })
      await Promise.all([viewers[posted % VIEWERS].room.perform('post', [text]), seen])
    }
    const figures = { cpu: (cpu() - cpuBefore) / POSTS, ms: (performance.now() - begun) / POSTS }
    if (viewers.some(({ unread, latest }) => unread.get() !== POSTS || latest.get().length !== 50))
      fail('a viewer has a wrong value')
    await resize(size)
    return figures
  }
  await turn()
  return turn
}

const turns = [await prepare(SIZES[0]), await prepare(SIZES[1])]
const results = []
for (let round = 0; round < rounds; round++) {
  console.log(`round ${round + 1} of ${rounds}, after ${Math.round(process.uptime())} s`)
  const means = SIZES.map(() => ({ cpu: 0, ms: 0 }))
  for (let nth = 0; nth < 2 * TURNS; nth++) {
    const { cpu, ms } = await turns[nth % 2]()
    means[nth % 2].cpu += cpu / TURNS
    means[nth % 2].ms += ms / TURNS
  }
  results.push(means)
}

const rows = []
for (const [figure, title] of /** @type {const} */ ([
  ['cpu', 'server CPU a post'],
  ['ms', 'until all viewers have it'],
])) {
  const pairs = results.map((means) => means.map((mean) => mean[figure]))
  rows.push([
    title,
    ...SIZES.map((_, side) =>
      spread(
        pairs.map((pair) => pair[side]),
        'ms',
      ),
    ),
    spread(pairs.map(([small, large]) => large / small)),
  ])
}
console.log(
  `\n${conflux}: three synced nodes, ${VIEWERS} viewers of the last 50 messages and of their unread count`,
)
console.log(table(['', ...SIZES.map((size) => `${shown(size)} messages`), 'ratio'], rows))
process.exit()
