/** Formats the results as bench/CARDS.md. */
import { availableParallelism, cpus, release } from 'node:os'
import { shown, spread, table } from '../launcher/figures.js'

/** @typedef {{ job: import('./options.js').Job, figures?: Record<string, number>, error?: string }} Result */

/** @typedef {[figure: string, title: string, unit?: string][]} Columns */

/** @type {Record<string, string>} */
const TITLES = {
  ws: 'plain `ws`',
  colyseus: 'Colyseus',
  objects: 'Durable Objects',
  rust: 'conflux in Rust',
  script: 'conflux as a script',
  reducer: 'conflux with a reducer',
  one: 'one synced node',
  single: 'one node in memory',
}

/** The subjects whose ratios are reported, by peer. */
const COMPARED = {
  objects: ['rust', 'script', 'reducer', 'one'],
  colyseus: ['rust', 'script', 'reducer', 'one', 'single'],
  ws: ['rust', 'script'],
}

/** @type {Columns} */
const PLAY = [
  ['rate', 'moves a second'],
  ['p50', 'p50', 'ms'],
  ['p99', 'p99', 'ms'],
  ['serverCpu', 'server CPU a move', 'us'],
  ['busiestCpu', 'of the busiest process', 'us'],
  ['generatorCpu', 'generator CPU a move', 'us'],
  ['merged', 'merged', '%'],
]

/** Shows one row for each subject that has the first column's figure. @param {Result[]} results @param {Columns} columns */
function bySubject(results, columns) {
  /** @param {string} subject @param {string} figure */
  const values = (subject, figure) =>
    results.flatMap(({ job, figures }) => (job.subject === subject ? (figures?.[figure] ?? []) : []))
  const subjects = Object.keys(TITLES).filter((subject) => values(subject, columns[0][0]).length > 0)
  const rows = subjects.map((subject) =>
    [TITLES[subject]].concat(columns.map(([figure, , unit]) => spread(values(subject, figure), unit))),
  )
  return table(['', ...columns.map(([, title]) => title)], rows)
}

/** Shows the ratios of conflux to its peers within each round. @param {Result[]} results */
function ratios(results) {
  const rows = []
  for (const [subject, peer] of Object.entries(COMPARED).flatMap(([other, own]) =>
    own.map((name) => [name, other]),
  )) {
    const pairs = results.flatMap(({ job, figures }) => {
      const other = results.find(
        (result) => result.job.subject === peer && result.job.round === job.round,
      )?.figures
      return job.subject === subject && figures && other ? [[figures, other]] : []
    })
    const cells = ['rate', 'p50', 'serverCpu', 'busiestCpu'].map((figure) =>
      spread(pairs.map(([own, other]) => own[figure] / other[figure])),
    )
    if (pairs.length > 0) rows.push([`${TITLES[subject]} to ${TITLES[peer]}`, ...cells])
  }
  return table(['ratio', 'moves a second', 'p50', 'server CPU a move', 'of the busiest process'], rows)
}

const METHOD = `
## Method

Each game has four players, each on a connection of their own. A move replaces one card of a hidden hand, and changes the top card. The next
player moves on seeing it; the latency is the time from sending a move until then. One Node process generates all load, so it can limit the moves a
second: compare the server CPU, too.

- **plain \`ws\`**: [one process](cards/servers/ws.js), in memory.
- **Colyseus** 0.16: [one process](cards/servers/colyseus.js), in memory, with a patch after each move and a \`StateView\` for each hand. Players use \`colyseus.js\`.
- **Durable Objects**: [one object for each table](cards/servers/objects.js), which syncs each move before a player sees it. They run in \`workerd\` from npm,
  which is one local process with one thread, and not Cloudflare's service.
- **conflux**: three processes; a quorum syncs each move before a player sees it. The container is [in Rust](../crates/cli/examples/bench_server.rs) or
  [a script with mutations](cards/containers/table-mutations.js). Players are guests who use \`users.js\`, spread evenly over the nodes. Each has a loopback address of its own, and
  the limits on messages a second are raised. CPU and memory are the sums of the three nodes. Both programs use mimalloc.
- **conflux with a reducer**: the same three processes, with [methods and a reducer](cards/containers/table.js) in place of the mutations.
- **one synced node**: the script and the same players, without replication.
- **one node in memory**: the Rust container and the same players, without replication or a disk. It shows what those two cost.

Every update is checked for its order and its top card. At the end, every player must have the last move, and see exactly their own cards. conflux sends
a player the newest view, which may contain several moves: *merged* is the share of moves that reached a player only as part of a later one.
`

/** @param {import('./options.js').Job} job */
const sizeOf = (job) => `${shown(job.connections)} connections, ${shown(job.active)} active rooms`

/** @param {Result[]} results */
export function sections(results) {
  /** @param {string} kind */
  const of = (kind) => results.filter(({ job }) => job.kind === kind)
  const rooms = shown(results[0].job.rooms)
  const tenth = shown(Math.floor(results[0].job.rooms / 10))
  /** @type {[title: string, text: string, tables: string][]} */
  const parts = []
  for (const size of new Set(of('load').map(({ job }) => sizeOf(job)))) {
    const own = of('load').filter(({ job }) => sizeOf(job) === size)
    const text = `Rounds: ${Math.max(...own.map(({ job }) => job.round)) + 1}, of ${own[0].job.seconds} s each.`
    parts.push([
      size,
      text,
      bySubject(own, [...PLAY, ['connectionBytes', 'memory a connection', 'KB']]) + ratios(own),
    ])
  }
  parts.push(
    [
      'A quiet cluster',
      'One game is played, and no other player is connected.',
      bySubject(of('quiet'), PLAY),
    ],
    [
      'The cost of one action',
      `Users increment a counter in rooms of 2 KB that no page views. The figures are the nodes' CPU for each action, between snapshots.
A cluster with 100 rooms and a full one take turns, so that changes in the machine's speed affect both alike. The small cluster is measured again for the second ratio.`,
      bySubject(of('manyRooms'), [
        ['fewCpu', '100 rooms', 'us'],
        ['idleCpu', `${rooms} rooms, 100 in use`, 'us'],
        ['idleRatio', 'ratio'],
        ['allCpu', `${rooms} rooms, all in use`, 'us'],
        ['allRatio', 'ratio'],
        ['allRate', 'actions a second, all in use'],
      ]),
    ],
    [
      `The size of ${rooms} rooms`,
      'A room has four hands and 30 lines of chat. Memory is the growth of resident memory while the rooms are created. A follower takes the snapshot.',
      bySubject(of('manyRooms'), [
        ['jsonBytes', 'JSON of a room', 'KB'],
        ['leaderBytes', 'a room on the leader', 'KB'],
        ['followerBytes', 'a room on a follower', 'KB'],
        ['snapshotMs', 'snapshot time', 'ms'],
        ['snapshotBytes', 'snapshot size', 'MB'],
      ]),
    ],
    [
      `A new leader with ${rooms} rooms`,
      'The leader is killed, and a user at a follower calls at once. The time includes the election.',
      bySubject(of('manyRooms'), [
        ['failoverMs', 'first answer', 'ms'],
        ['slowestMs', 'slowest call in the next 2 s', 'ms'],
      ]),
    ],
    [
      `${tenth} timers`,
      'Each timer is in a room of its own, and all are due at the same time.',
      bySubject(of('timers'), [['timersMs', 'until all actions are committed', 'ms']]),
    ],
    [
      `${tenth} webhooks`,
      'Each webhook is in a new room, and goes to a receiver on loopback. The time runs from the first call until the last result is committed.',
      bySubject(of('webhooks'), [
        ['hookRate', 'webhooks a second'],
        ['hookCpu', 'server CPU a webhook', 'us'],
        ['repeats', 'repeated deliveries'],
      ]),
    ],
  )
  const failures = results
    .filter(({ error }) => error)
    .map(
      ({ job, error }) =>
        `- ${TITLES[job.subject]}, ${job.kind === 'load' ? sizeOf(job) : job.kind}: ${error}\n`,
    )
  if (failures.length > 0)
    parts.push(['Failures', 'These measurements have no figures.', `\n${failures.join('')}`])
  return parts
    .filter(([, , tables]) => tables !== '')
    .map(([title, text, tables]) => `\n## ${title}\n\n${text}\n${tables}`)
    .join('')
}

/** @param {Result[]} results */
export const report = (results) => `# The card game

\`cargo xtask bench cards\` writes this page. All subjects run in turns on one machine, which servers and players share. Figures are medians over the
rounds, with their range in parentheses. A ratio is taken within each round.

The machine: ${availableParallelism()} cores (${cpus()[0].model}), Linux ${release()}, Node ${process.versions.node}.
${METHOD}${sections(results)}`
