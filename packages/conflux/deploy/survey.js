// Asks a machine what it has, and how its node is. Nothing here changes it.

import { setTimeout as sleep } from 'node:timers/promises'
import { DATA, HEADER, HOME, KEY, OPERATORS, TOKEN, UNIT, usersOf } from './layout.js'
import { indented, refuse, say } from './report.js'

/** @typedef {import('./machine.js').Machine} Machine */

/** A node that makes no progress for this long does not become ready. */
const PATIENCE_MS = 60_000

/** Reading or copying its data may take a node this long. */
const CATCH_UP_MS = 3_600_000

const CURL = 'curl --silent --fail --globoff --noproxy "*" --max-time 5'

/** Returns a command that asks the operators' port. The token goes through a pipe, because all users can see arguments. @param {string} route */
const askNode = (route) =>
  `runuser -u conflux -- sed 's/^/Authorization: Bearer /' ${TOKEN} | ${CURL} --header @- http://${OPERATORS}${route}`

/**
 * Returns the token of a machine's node, or an empty text if the node does not run. It does not wait for a deploy's step.
 *
 * @param {Machine} machine
 */
export async function tokenOf(machine) {
  const script = `printf '\\ntoken='; runuser -u conflux -- cat ${TOKEN}`
  const { stdout } = await machine.attempt(script, false)
  return /^token=([!-~]+)$/m.exec(stdout)?.[1] ?? ''
}

/** The command that prints each fact. */
const FACTS = {
  id: 'cat /etc/conflux/id',
  unit: `cat ${UNIT}`,
  key: `cat ${KEY}`,
  generation: 'cat /etc/conflux/generation',
  authority: 'cat /etc/conflux/ca.pem',
  authorityKey: 'cat /etc/conflux/ca-key.pem',
  snapshots: `ls ${DATA} | grep '^snapshot-.*[0-9a-f]$'`,
  current: `basename "$(readlink ${HOME}/current)"`,
  variables: `grep -o '^export [A-Za-z0-9_]*=' ${HOME}/current/.run | cut -c8- | tr -d =`,
  releases: `ls ${HOME}/releases/*/.node | xargs -r -n 1 dirname | xargs -r -n 1 basename`,
  running: `cat ${HOME}/running`,
  history: `cat ${HOME}/history`,
  deploys: `cat ${HOME}/deploys`,
}

/**
 * Runs commands, and returns their outputs. The output of a command that fails is empty.
 *
 * @template {string} Name @param {Machine} machine @param {Record<Name, string>} commands @returns {Promise<Record<Name, string>>}
 */
async function outputsOf(machine, commands) {
  const script = Object.entries(commands)
    .map(([name, command]) => `printf '\\n%s=' ${name}; (${command}) 2>/dev/null | base64 -w0`)
    .join('\n')
  const { stdout } = await machine.run('be inspected', script)
  return /** @type {any} */ (
    Object.fromEntries(
      [...stdout.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [
        name,
        Buffer.from(value, 'base64').toString(),
      ]),
    )
  )
}

/** @param {string} text */
const linesOf = (text) => text.split('\n').filter((line) => line !== '')

/** @param {string} line */
function deployOf(line) {
  const [time, release] = line.split(' ')
  return { timeMs: Number(time), release }
}

/** @typedef {Awaited<ReturnType<typeof survey>>} Facts */

/** @param {Machine} machine */
export async function survey(machine) {
  const { id, snapshots, current, releases, history, deploys, variables, ...facts } = await outputsOf(
    machine,
    FACTS,
  )
  if (facts.unit !== '' && !facts.unit.startsWith(HEADER))
    refuse(
      `${machine.id} has a conflux.service that was set up by hand: use a new machine, or remove that service first`,
    )
  if (snapshots !== '' && id !== machine.id)
    refuse(
      `${machine.ssh} has the data of ${id === '' ? 'another node' : `the node ${id}`}, but deploy.json calls it ${machine.id}: keep each machine's name`,
    )
  return {
    ...facts,
    machine,
    hasData: snapshots !== '',
    current: current.trim(),
    releases: linesOf(releases),
    history: linesOf(history),
    deploys: linesOf(deploys).map(deployOf),
    variables: linesOf(variables),
  }
}

/**
 * @typedef {object} Health
 * @property {boolean} isUp whether systemd runs the node
 * @property {boolean} isReady whether it serves users
 * @property {any} status the answer of `/status`, once the node has read its data
 */

/** @param {Machine} machine @returns {Promise<Health>} */
export async function healthOf(machine) {
  const { service, ready, status } = await outputsOf(machine, {
    service: 'systemctl show conflux --property SubState --value',
    ready: `${CURL} http://${usersOf(machine)}/readyz >/dev/null && echo yes`,
    status: askNode('/status'),
  })
  return {
    isUp: service.trim() === 'running',
    isReady: ready !== '',
    status: status === '' ? undefined : JSON.parse(status),
  }
}

/** Returns the time by a machine's clock, in milliseconds since 1970. @param {Machine} machine */
export async function clockOf(machine) {
  const { time } = await outputsOf(machine, { time: 'date +%s%3N' })
  return Number(time)
}

/** Returns the last moment before the cluster's latest migration, if it had one. @param {Machine} machine */
export async function timeBeforeMigration(machine) {
  const { answer } = await outputsOf(machine, { answer: askNode('/editions') })
  /** @type {{ converted: boolean, time_ms: number }[]} */
  const editions = answer === '' ? [] : JSON.parse(answer).editions
  const migration = editions.findLast(({ converted }) => converted)
  return migration && new Date(migration.time_ms - 1).toISOString()
}

/** @param {Machine} machine @param {string} why @returns {Promise<never>} */
async function notReady(machine, why) {
  const { output } = await machine.attempt('journalctl --unit conflux --lines 25 --output cat --no-pager')
  return refuse(`${machine.id} did not become ready, because ${why}. Its log ends with:\n${indented(output)}`)
}

/** Waits until a node that was just started serves users, and its server functions run. @param {Machine} machine */
export async function awaitReady(machine) {
  const begun = Date.now()
  for (let [progressed, index, shown, passed] = [begun, -1, '', 0]; passed < 3; await sleep(300)) {
    const { isUp, isReady, status } = await healthOf(machine)
    if (!isUp) await notReady(machine, 'its process has ended')
    if (status?.server?.failures > 0) await notReady(machine, 'its server functions have failed')
    passed = isReady && status !== undefined && status.server?.running !== false ? passed + 1 : 0
    // A learner is receiving the state.
    if (!isReady && (status === undefined || status.index !== index || status.role === 'learner'))
      [progressed, index] = [Date.now(), status?.index]
    const trouble = status?.troubles?.[0]?.problem ?? ''
    if (passed === 0 && trouble !== shown && trouble !== '')
      say(indented(`${machine.id}: ${(shown = trouble)}`))
    if (Date.now() > Math.min(progressed + PATIENCE_MS, begun + CATCH_UP_MS))
      await notReady(machine, status?.notice ?? 'it does not answer')
  }
}
