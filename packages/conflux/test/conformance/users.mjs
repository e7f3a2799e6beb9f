// Runs users' calls and views in a script and inside Node, and compares outcomes, views and states after each step.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { LOGIN, claimsOf, tokenOf } from '../token.js'
import { assertSame, outcomeOf } from './conform.mjs'
import { PACKAGE, containerOf, nodeCluster, productAt, script, timeout } from './subjects.mjs'

const issuer = `login=${LOGIN.url}`

/** Many cases fail on purpose, and each failure counts against the rates. */
const RATE = 1_000_000

const claimsOfUser = (user) => claimsOf(user, { roles: user === 'anna' ? ['host'] : [] })

const optionsOf = (user) => ({ caller: `login:${user}`, claims: claimsOfUser(user) })

/** Adds users who connect to a port. */
function throughPort(operator, url) {
  const clients = new Map()
  function clientOf(user) {
    if (!clients.has(user)) clients.set(user, connect(url, { token: () => tokenOf(claimsOfUser(user)), WebSocket, timeout }))
    return clients.get(user)
  }
  return {
    ...operator,
    performAs: (user, name, args) => clientOf(user).perform(name, args),
    view(user, name, args) {
      const view = clientOf(user).view(name, args)
      return view.ready().finally(view.close)
    },
    close() {
      for (const client of clients.values()) client.close()
      return operator.close()
    },
  }
}

async function inNode(file, check) {
  const { node, close } = await nodeCluster(productAt(PACKAGE), file, { check })
  return {
    node, close,
    perform: (name, args) => node.perform(name, args),
    state: () => node.linearizableState(),
    performAs: (user, name, args) => node.perform(name, args, optionsOf(user)),
    view: (user, name, args) => node.view(name, args, optionsOf(user)),
  }
}

/** Opens each subject. The first is the reference. */
const SUBJECTS = {
  async 'a script'(file, key) {
    const flags = { users: '127.0.0.1:0', issuer, audience: LOGIN.audience, 'issuer-key': key, 'user-rate': RATE, 'address-rate': RATE }
    const operator = await script(file, Object.entries(flags).flatMap(([name, value]) => [`--${name}`, String(value)]))
    return throughPort(operator, operator.usersUrl)
  },
  'Node with the check': (file) => inNode(file, true),
  'Node without the check': (file) => inNode(file, false),
  async "Node's port"(file, issuerKey) {
    const operator = await inNode(file, true)
    const { port } = await operator.node.listenForUsers({ issuer, audience: LOGIN.audience, issuerKey, limits: { userRate: RATE, addressRate: RATE } })
    return throughPort(operator, `http://127.0.0.1:${port}`)
  },
}

/** A user does not get the action from a port, so the state shows it. */
function run(subject, { user, view, method, args = [] }) {
  if (view !== undefined) return subject.view(user, view, structuredClone(args))
  if (user === undefined) return subject.perform(method, structuredClone(args))
  return subject.performAs(user, method, structuredClone(args)).then(() => null)
}

/**
 * `stepsOf` makes the steps from the container. A step is `{ user, view, args }` or `{ user, method, args }`; without `user`, an operator
 * calls. Returns the reference's outcomes and states. A view's value is in the outcome's `action`.
 */
export async function conformUsers({ source, name = 'app.mjs', stepsOf }) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-conformance-'))
  const [file, key] = [path.join(directory, name), path.join(directory, 'key')]
  fs.writeFileSync(file, source)
  fs.writeFileSync(key, LOGIN.secret, { mode: 0o600 })
  const opened = await Promise.allSettled(Object.values(SUBJECTS).map((open) => open(file, key)))
  try {
    const subjects = opened.map(({ value, reason }) => value ?? assert.ifError(reason))
    const references = []
    for (const step of stepsOf(containerOf(file))) {
      const results = await Promise.all(subjects.map(async (subject) => ({ outcome: await outcomeOf(run(subject, step)), state: await subject.state() })))
      for (const [nth, title] of Object.keys(SUBJECTS).entries()) assertSame(results[nth], results[0], `${JSON.stringify(step)}\n${title} differs from a script`)
      references.push(results[0])
    }
    return references
  } finally {
    await Promise.all(opened.map(({ value }) => value?.close()))
    fs.rmSync(directory, { recursive: true })
  }
}
