// The seven steps of the tour: their prose, their tasks, and how the page notices that a task is done.

import { control, get } from './api.js'
import { app, travel } from './app.js'
import { leader, peers } from './cluster.js'
import { code, h } from './dom.js'
import { askAgain, isOpen, perform, performs, sendAgain, stageOf } from './performs.js'

/** @typedef {import('./performs.js').Perform} Perform */

/**
 * @typedef {object} Visit The facts of one visit to a step.
 * @property {import('./performs.js').Draft | null} draft The call that the button performs.
 * @property {() => Perform[]} calls The performs since the current task began, newest first.
 * @property {() => boolean} isShown Whether the tour is still at this visit.
 * @property {Perform} [call] The perform whose stages the step shows.
 * @property {string} [node] The node that was cut off or killed.
 */

/**
 * @typedef {object} Task
 * @property {string} label
 * @property {(visit: Visit) => unknown} isDone Checked after each change, so that the user can also do the task by hand.
 * @property {(visit: Visit) => unknown} [run] Absent if the cluster does the task itself.
 * @property {boolean} [performs] Whether `run` needs a draft, and the fault of the previous task.
 */

/**
 * @typedef {object} Step
 * @property {string} title
 * @property {import('./app.js').Tab} tab
 * @property {('action' | 'rejected')[]} wants The outcomes of the calls that suit the step, best first.
 * @property {() => import('./dom.js').Child[]} text
 * @property {Task[]} tasks
 * @property {(visit: Visit) => string} lesson Shown once all tasks are done.
 * @property {() => string | false} [obstacle] Why the step cannot be done.
 * @property {boolean} [keepsFaults] Whether the step continues with the faults of the previous one.
 */

/** @param {string} word */
const term = (word) => h('strong', null, word)

/** @param {Perform} call @param {import('./performs.js').Kind} kind */
const passed = (call, kind) => call.stages.some((stage) => stage.kind === kind)

/** @param {Perform} call */
const isDecided = (call) => ['committed', 'rejected', 'failed'].includes(stageOf(call))

/** @param {(peer: import('./cluster.js').Peer) => unknown} test */
const nodeWith = (test) => peers().find(test)?.name

const needsThree = () =>
  peers().length < 3 &&
  'This step needs three nodes, so that two remain as a majority. Start conflux dev with --nodes 3.'

/** @param {string} label @param {(call: Perform, visit: Visit) => unknown} test @returns {Task} */
const performing = (label, test) => ({
  label,
  performs: true,
  run: (visit) => visit.draft && perform(visit.draft, leader() ?? app.node, 10_000),
  isDone(visit) {
    const found = visit.calls().find((call) => test(call, visit))
    visit.call = found ?? visit.calls()[0]
    return found
  },
})

/**
 * Performs at the leader that is cut off. That node stops deciding calls once it has failed to append a batch, even
 * one of its own, and the call is then not performed. In that case, cuts off the next leader and performs at once.
 *
 * @param {Visit} visit
 */
async function performCutOff(visit) {
  if (!visit.draft) return
  await perform(visit.draft, visit.node ?? app.node, 2500)
  if (stageOf(performs[0]) !== 'not performed' || !visit.isShown()) return
  const node = await settledLeader()
  if (!visit.isShown()) return
  await control({ op: 'cut', node })
  visit.node = node
  await (visit.isShown() ? perform(visit.draft, node, 2500) : control({ op: 'heal' }))
}

/** Heals the network, and returns the leader once all nodes follow it. @returns {Promise<string>} */
async function settledLeader() {
  await control({ op: 'heal' })
  for (const deadline = performance.now() + 30_000; performance.now() < deadline;) {
    const all = await Promise.all(peers().map(({ name }) => get('/status', { node: name }).catch(() => ({}))))
    if (all.every((status) => status.quorum && status.leader && status.leader === all[0].leader))
      return all[0].leader
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  throw new Error('The nodes do not agree on a leader. Repair them in the Nodes tab, and try again.')
}

/** Returns the last perform that was unknown at some time. */
const lost = () => performs.find((call) => passed(call, 'unknown'))

/** @type {Step[]} */
export const STEPS = [
  {
    title: 'Committed: a dispatch that lasts',
    tab: 'actions',
    wants: ['action'],
    text: () => [
      'Each node has a copy of the state, like a Redux store. To change it, you ',
      term('perform'),
      ' a call. One node, the ',
      term('leader'),
      ', runs it and appends the resulting action to a log. The action is ',
      term('committed'),
      ' once most nodes have stored it. Then every node applies it.',
    ],
    tasks: [performing('Perform the call', (call) => stageOf(call) === 'committed')],
    lesson: () =>
      'Committed is final. The action has the same index on every node, so all nodes reach the same state.',
  },
  {
    title: 'Rejected: your code refuses the call',
    tab: 'actions',
    wants: ['rejected'],
    text: () => [
      'Your code can refuse a call: it looks at the newest state and calls ',
      code('reject'),
      '. The leader runs one call at a time, so two callers never both get the last seat. A ',
      term('rejected'),
      ' call creates no action.',
    ],
    tasks: [performing('Perform a call that is rejected', (call) => stageOf(call) === 'rejected')],
    lesson: () =>
      'Rejected is final too. The state and its index are unchanged, and the list of actions shows the reason.',
  },
  {
    title: 'Provisional: decided, but not yet safe',
    tab: 'nodes',
    wants: ['action', 'rejected'],
    text: () => [
      'The leader knows the result before any other node has stored it. That result is ',
      term('provisional'),
      ': like an optimistic update, it lets a page respond at once, but it can still be lost. On one machine the gap is too short to see, so delay every message by 100 ms.',
    ],
    tasks: [
      {
        label: 'Slow the network',
        run: () => control({ op: 'delay', ms: 100 }),
        isDone: () => (app.cluster?.delay_ms ?? 0) >= 50,
      },
      performing('Perform the call', (call) => passed(call, 'provisional') && isDecided(call)),
    ],
    lesson: () =>
      'Compare the two times. The leader decided at once, but the final answer had to wait for messages to a follower and back.',
  },
  {
    title: 'Unknown: the call may have taken effect',
    tab: 'nodes',
    wants: ['action', 'rejected'],
    obstacle: needsThree,
    text: () => [
      'A leader that is cut off still decides calls, but it cannot commit them, and soon stops appending them to its log. The other nodes are a majority, so they elect a new leader for a new ',
      term('term'),
      '. A caller at the old leader waits until its deadline, and then the outcome is ',
      term('unknown'),
      '.',
    ],
    tasks: [
      {
        label: 'Cut the leader off',
        async run() {
          const node = leader()
          if (app.cluster?.groups) await control({ op: 'heal' })
          if (node !== null) await control({ op: 'cut', node })
        },
        isDone: (visit) => (visit.node = nodeWith((peer) => peer.cut && peer.role === 'leader')),
      },
      { ...performing('Perform at the old leader', (call) => passed(call, 'unknown')), run: performCutOff },
      {
        label: 'The others elect a new leader',
        isDone: (visit) => leader() !== null && leader() !== visit.node,
      },
    ],
    lesson: ({ node }) =>
      `The caller got no outcome from node ${node}, and cannot tell a lost call from a lost reply. So it must not treat unknown as a failure.`,
  },
  {
    title: 'Ask again, by request id',
    tab: 'nodes',
    wants: [],
    keepsFaults: true,
    obstacle: () =>
      !lost() && 'This step needs a call whose outcome is unknown. Go back one step to make one.',
    text: () => [
      'Every call has a ',
      term('request id'),
      ', and the cluster performs each id at most once. After an unknown, never repeat the call under a new id: it could take effect twice. Ask for the outcome of the old id, or send the call again with it.',
    ],
    tasks: [
      {
        label: 'Heal the network',
        run: () => control({ op: 'heal' }),
        isDone: (visit) => (visit.call = lost()) && !app.cluster?.groups && leader() !== null,
      },
      {
        label: 'Ask for the outcome',
        run: ({ call }) => call && askAgain(call, leader() ?? app.node),
        isDone: ({ call }) => call && !call.busy && (passed(call, 'undecided') || !isOpen(call)),
      },
      {
        label: 'Send it again with the same id',
        run: ({ call }) => call && sendAgain(call, leader() ?? app.node),
        isDone: ({ call }) => call && !call.busy && !isOpen(call),
      },
    ],
    lesson: ({ call }) =>
      call && passed(call, 'forgotten')
        ? 'The cluster remembers an id for five minutes by default. It refused this later retry, rather than risk a second effect.'
        : call && passed(call, 'undecided')
          ? 'The new leader never had the call, so its provisional result was lost. The retry ran it once. The clients of conflux retry like this for you.'
          : 'The cluster knew the request id, so the call did not run a second time. The clients of conflux retry like this for you.',
  },
  {
    title: 'A node dies, and catches up',
    tab: 'nodes',
    wants: ['action', 'rejected'],
    obstacle: needsThree,
    text: () => [
      'A commit needs a ',
      term('majority'),
      ', not every node. So the cluster keeps working while one node is down. When that node returns, the leader sends it the actions that it missed, and it reduces them in order.',
    ],
    tasks: [
      {
        label: 'Kill a follower',
        run: () =>
          control({ op: 'kill', node: nodeWith(({ name }) => name !== leader() && name !== app.node) }),
        isDone: (visit) => (visit.node = nodeWith((peer) => peer.role === 'down')),
      },
      performing('Perform without it', isDecided),
      {
        label: 'Restart the node',
        run: ({ node }) => control({ op: 'restart', node }),
        isDone: ({ node }) => nodeWith((peer) => peer.name === node && peer.role !== 'down'),
      },
      {
        label: 'It catches up',
        isDone: ({ node, call }) =>
          nodeWith(
            ({ name, vitals }) =>
              name === node &&
              vitals?.status.leader &&
              vitals.status.index >= (call?.stages.at(-1)?.index ?? 0),
          ),
      },
    ],
    lesson: ({ node }) =>
      `Node ${node} has caught up, and no call was lost. Without a majority, the cluster would wait rather than disagree.`,
  },
  {
    title: 'Time travel: the log holds the past',
    tab: 'state',
    wants: [],
    obstacle: () =>
      app.reach?.first === app.reach?.last &&
      'There is no earlier state yet. Perform a call that returns an action first.',
    text: () => [
      'As in Redux, the state is the result of its actions, so the page can show any retained index. Travel happens on a copy: the cluster keeps serving the present. Only committed actions are in this history.',
    ],
    tasks: [
      {
        label: 'Travel back',
        run: () =>
          app.reach &&
          travel(Math.max(app.reach.first, (app.reach.gaps.at(-1)?.[1] ?? -1) + 1, app.reach.last - 3)),
        isDone: () => app.index !== null,
      },
      { label: 'Return to the present', run: () => travel(null), isDone: () => app.index === null },
    ],
    lesson: () =>
      'Committed and rejected are final. Provisional is a forecast. Unknown means: ask again with the same request id.',
  },
]
