// The first and the last steps, which all commands that change the machines share.

import path from 'node:path'
import { installCatchUp, leaveParcel } from './catch-up.js'
import { historyOf, recordHistory, upToDate, withDeploy } from './history.js'
import { Unreachable } from './machine.js'
import { allEnded, installPackages } from './prepare.js'
import { keyOf } from './project.js'
import { buildRelease } from './release.js'
import { indented, refuse, say, step } from './report.js'
import { caddyScript, reportHealth, runningScript, startScript } from './rollout.js'
import { survey } from './survey.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./survey.js').Facts} Facts */

/**
 * @typedef {object} Task
 * @property {import('./project.js').Project} project
 * @property {Machine[]} machines
 * @property {string} directory for temporary files
 * @property {{ force?: boolean, 'dry-run'?: boolean, time?: string, index?: string, copy?: string, replace?: boolean, all?: boolean, write?: boolean }} flags
 */

/** @param {Task} task */
export const build = ({ project, directory }) =>
  step('building the release', async () => buildRelease(project, path.join(directory, 'release')))

/** Locks the machines. Returns those that have answered, and the errors of the others. @param {Machine[]} machines */
async function lockAll(machines) {
  const reachable = []
  const failures = []
  // One after another, because ssh may ask about each.
  for (const machine of machines) {
    try {
      await step(`${machine.id}: connecting to ${machine.ssh}`, () => machine.lock())
      reachable.push(machine)
    } catch (error) {
      if (!(error instanceof Unreachable)) throw error
      failures.push(error.message)
    }
  }
  return { reachable, failures }
}

/**
 * Locks and inspects the machines. Unless it `needsAll`, a majority with the cluster's data is enough. Two deploys then still exclude
 * each other.
 *
 * @param {Task} task @param {{ mayCreateKey?: boolean, needsAll?: boolean }} options
 */
export async function connect({ project, machines }, { mayCreateKey = false, needsAll = false }) {
  const { reachable, failures } = await lockAll(machines)
  const all = await allEnded(reachable.map(survey))
  const members = all.filter(({ hasData }) => hasData)
  if (failures.length > 0 && (needsAll || 2 * members.length <= machines.length)) {
    const needed = needsAll ? 'A restore needs all machines' : 'Most machines must answer and have data'
    const advice =
      machines.length > 1 ? `\n${needed}. To replace one, enter a new machine under its name` : ''
    refuse(`nothing was changed, because ${failures.join('\n')}${advice}`)
  }
  for (const failure of failures) say(`continuing without one machine, because ${failure}`)

  const current = upToDate(members)
  const usedKey = current.find((facts) => facts.key !== '')?.key
  /** @type {Cluster} */
  const cluster = {
    project,
    machines,
    reachable,
    key: project.keep === null ? '' : keyOf(usedKey, mayCreateKey),
    generation: members.find(({ generation }) => generation !== '')?.generation ?? '',
  }
  return { cluster, all, members }
}

/** Fails if a secret would be lost, as in a fresh clone, which has no .env files. @param {Task} task @param {Facts[]} members */
export function requireVariables({ project: { variables }, flags }, members) {
  const running = new Set(upToDate(members).flatMap((facts) => facts.variables))
  const lost = [...running].filter((name) => !(name in variables) && name !== 'PATH' && name !== 'LOCAL_URL')
  if (lost.length > 0 && !flags.force) {
    refuse(
      `nothing was changed, because the running release has ${lost.join(', ')}, which your .env files lack. If that is intended, add --force`,
    )
  }
}

/**
 * Records a completed deploy on all machines, and reports their health. Returns the exit status.
 *
 * @param {Cluster} cluster @param {Facts[]} all @param {import('./history.js').Deployed} deployed
 */
export async function finish(cluster, all, deployed) {
  const { release } = deployed
  const history = withDeploy(historyOf(all), deployed)
  const [{ timeMs }] = history.deploys.slice(-1)
  const absent = cluster.machines.filter((machine) => !cluster.reachable.includes(machine))
  const parcels = absent.map((recipient) => {
    const steps = [
      installPackages(release),
      caddyScript(cluster, recipient),
      startScript(cluster, recipient, release),
      runningScript(cluster, recipient, release),
      installCatchUp(cluster, recipient),
      // The record comes last, so that an interrupted attempt is repeated.
      recordHistory(history),
    ]
    return leaveParcel({ recipient, release, timeMs, script: steps.join('\n') })
  })

  async function complete(/** @type {Machine} */ machine) {
    const script = [installCatchUp(cluster, machine), ...parcels, recordHistory(history)].join('\n')
    const { errors } = await machine.run('record the deploy', script)
    if (errors !== '') say(indented(errors))
  }
  await allEnded(cluster.reachable.map(complete))

  const isHealthy = await reportHealth(cluster)
  say(
    `${cluster.project.site.origin} runs the release ${release} on ${cluster.reachable.map(({ id }) => id).join(', ')}`,
  )
  for (const { id } of absent) {
    const isAsking = upToDate(all).some(({ deploys }) => deploys.length > 0)
    const how = isAsking ? 'It fetches the release by itself when it is back' : 'Deploy again when it is back'
    say(`${id} has missed this deploy. ${how}`)
  }
  return isHealthy ? 0 : 1
}
