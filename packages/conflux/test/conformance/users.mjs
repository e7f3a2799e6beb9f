// Runs calls and views of users and operators in a script and inside Node. Compares outcomes, views, states and effects after each step.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { LOGIN, claimsOf, tokenOf } from '../token.js'
import { assertSame, outcomeOf } from './conform.mjs'
import { Receiver, SECRET } from './receiver.mjs'
import { PACKAGE, containerOf, nodeCluster, productAt, projectWith, script, timeout } from './subjects.mjs'

const issuer = `login=${LOGIN.url}`

/** Many cases fail on purpose, and each failure counts against the rates. */
const RATE = 1_000_000

const claimsOfUser = (user) => claimsOf(user, { roles: user === 'anna' ? ['host'] : [] })

const optionsOf = (user, room) => ({ caller: `login:${user}`, claims: claimsOfUser(user), room })

/** Adds users who connect to a port. */
function throughPort(operator, url) {
  const clients = new Map()
  function clientOf(user) {
    if (!clients.has(user))
      clients.set(user, connect(url, { token: () => tokenOf(claimsOfUser(user)), WebSocket, timeout }))
    return clients.get(user)
  }
  return {
    ...operator,
    performAs: (user, name, args, room) => clientOf(user).perform(name, args, { room }),
    view(user, name, args, { room, stays, once, presence }) {
      if (once) return clientOf(user).query(name, args, { room })
      const view = clientOf(user).view(name, args, { room, presence })
      return stays ? view.ready() : view.ready().finally(view.close)
    },
    close() {
      for (const client of clients.values()) client.close()
      return operator.close()
    },
  }
}

/** Starts a script, or the Rust program that `command` names. */
async function inProgram({ file, key, secret, kinds, hasUsers }, receiver, command) {
  const forUsers = {
    users: '127.0.0.1:0',
    issuer,
    audience: LOGIN.audience,
    'issuer-key': key,
    'user-rate': RATE,
    'address-rate': RATE,
  }
  const flags = hasUsers ? Object.entries(forUsers) : []
  if (kinds.length > 0) {
    const url = await receiver.listen()
    flags.push(['effect-secret-file', secret], ...kinds.map((kind) => ['effect', `${kind}=${url}`]))
  }
  const operator = await script(
    file,
    flags.flatMap(([name, value]) => [`--${name}`, String(value)]),
    command,
  )
  return throughPort(operator, operator.usersUrl)
}

/** A process emits each warning only once, so the nodes of a test share this log. */
const warnings = []
process.on('warning', ({ message }) => warnings.push(message))

async function inNode({ file, kinds, earlierWarnings }, receiver, check) {
  const { node, close } = await nodeCluster(productAt(PACKAGE), file, {
    check,
    runEffects: kinds.length > 0 ? receiver.functions(kinds) : undefined,
  })
  return {
    node,
    close,
    perform: (name, args, room) => node.perform(name, args, { room }),
    state: () => node.linearizableState(),
    rooms: () => node.rooms(),
    status: () => node.status(),
    log: () => warnings.slice(earlierWarnings),
    performAs: (user, name, args, room) => node.perform(name, args, optionsOf(user, room)),
    view: (user, name, args, { room }) => node.view(name, args, optionsOf(user, room)),
  }
}

/** Opens each subject. */
const SUBJECTS = {
  'a script': (setting, receiver) => inProgram(setting, receiver),
  'Node with the check': (setting, receiver) => inNode(setting, receiver, true),
  'Node without the check': (setting, receiver) => inNode(setting, receiver, false),
  async "Node's port"(setting, receiver) {
    const operator = await inNode(setting, receiver, true)
    const limits = { userRate: RATE, addressRate: RATE }
    const { port } = await operator.node.listenForUsers({
      issuer,
      audience: LOGIN.audience,
      issuerKey: setting.key,
      limits,
    })
    return throughPort(operator, `http://127.0.0.1:${port}`)
  },
  Rust: (setting, receiver) => inProgram(setting, receiver, [...setting.program, 'node']),
}

/** Selections of subjects. The first of each is the reference. */
export const IN = {
  all: ['a script', 'Node with the check', 'Node without the check', "Node's port"],
  /** For a container that admits no users. */
  operators: ['a script', 'Node with the check', 'Node without the check'],
  /** For presence, which needs views that stay open. */
  ports: ['a script', "Node's port"],
  rust: ['a script', "Node's port", 'Rust'],
}

/** A user does not get the action from a port, so the state shows it. `returns` marks the call of a mutation with a result. */
async function run(subject, { user, view, method, args = [], room, returns, ...mode }) {
  if (view !== undefined) return subject.view(user, view, structuredClone(args), { room, ...mode })
  if (user === undefined) return subject.perform(method, structuredClone(args), room)
  return subject
    .performAs(user, method, structuredClone(args), room)
    .then((result) => (returns ? result : null))
}

/** HTTP has its own codes for the calls that Node and the users' client call invalid. */
function invalidOf(error) {
  if (['invalid', 'bad_room', 'unknown_method'].includes(error.code)) return { code: 'invalid' }
  throw error
}

/** A script's state has its rooms in the order of their creation, and the others sort them. No container can observe that order. */
const withSortedRooms = (state) =>
  Object.fromEntries(Object.entries(state).toSorted(([one], [other]) => (one < other ? -1 : 1)))

/** Returns the state of a room, or `undefined`. Without a room, returns the whole state. */
export const stateIn = (state, room) =>
  room === undefined ? state : new Map(Object.entries(state)).get(room)

/** Runs a step, and waits for its `until`. */
async function resultOf({ title, subject, receiver }, step, hasRooms) {
  const outcome = await outcomeOf(run(subject, step)).catch(invalidOf)
  let status
  let state
  async function isDone() {
    // The state is read last, so that it is at least as new as the status that ends the wait.
    status = step.until && (await subject.status())
    state = await subject.state()
    return step.until?.(stateIn(state, step.room), { ...status, log: subject.log(), whole: state }) ?? true
  }
  const seen = () => JSON.stringify({ outcome, notice: status?.notice, state })
  await until(`${step.until} after ${JSON.stringify(step)} in ${title}`, isDone, { timeout, seen })
  return {
    outcome,
    state: hasRooms ? withSortedRooms(state) : state,
    rooms: step.lists && (await subject.rooms()),
    attempts: receiver.attempts(),
  }
}

/**
 * `stepsOf` makes the steps from the container. A step is `{ user, view, args }` or `{ user, method, args }`; without `user`, an operator
 * calls. A step can also have:
 *
 * - `room`.
 * - `until(state, { ...status, log, whole })`: whether the leader's own calls are done. `state` is that of the step's room.
 * - `stays`: the view stays open, with the option `presence`.
 * - `once`: a query runs the view.
 * - `lists`: the list of rooms is compared, too.
 *
 * A `Receiver` runs the effects of `kinds`. `program` is the command of the subject Rust, and `common` reduces a result to what is compared.
 * Returns the reference's results. A view's value is in the outcome's `action`.
 */
export async function conformUsers({
  source,
  name = 'app.mjs',
  stepsOf,
  titles = IN.all,
  kinds = [],
  program,
  common = (result) => result,
}) {
  const { directory, file } = projectWith(name, source)
  const [key, secret] = ['key', 'secret'].map((part) => path.join(directory, part))
  fs.writeFileSync(key, LOGIN.secret, { mode: 0o600 })
  fs.writeFileSync(secret, SECRET, { mode: 0o600 })
  const setting = {
    file,
    key,
    secret,
    kinds,
    program,
    earlierWarnings: warnings.length,
    hasUsers: titles.includes("Node's port"),
  }
  const receivers = titles.map(() => new Receiver())
  const opened = await Promise.allSettled(
    titles.map((title, nth) => SUBJECTS[title](setting, receivers[nth])),
  )
  try {
    const subjects = opened.map(({ value, reason }, nth) => ({
      title: titles[nth],
      subject: value ?? assert.ifError(reason),
      receiver: receivers[nth],
    }))
    const container = containerOf(file)
    const references = []
    for (const step of stepsOf(container)) {
      const results = await Promise.all(
        subjects.map(async (one) =>
          common(
            await resultOf(one, step, container.rooms === true || typeof container.rooms === 'object'),
            step,
          ),
        ),
      )
      for (const [nth, title] of titles.entries())
        assertSame(results[nth], results[0], `${JSON.stringify(step)}\n${title} differs from a script`)
      references.push(results[0])
    }
    return references
  } finally {
    for (const receiver of receivers) receiver.close()
    await Promise.all(opened.map(({ value }) => value?.close()))
    fs.rmSync(directory, { recursive: true })
  }
}
