// The commands that change the machines. Each returns its exit status.

import path from 'node:path'
import { DATA, HOME, KEY, inRelease, written } from './layout.js'
import { quoted } from './machine.js'
import { allEnded, prepare } from './prepare.js'
import { keyOf } from './project.js'
import { buildRelease } from './release.js'
import { Refusal, indented, refuse, say, step } from './report.js'
import {
  complete,
  configureCaddy,
  dryRun,
  findServing,
  found,
  reportHealth,
  restart,
  revert,
  roll,
  switchContainer,
} from './rollout.js'
import { survey } from './survey.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./survey.js').Facts} Facts */

/**
 * @typedef {object} Task
 * @property {import('./project.js').Project} project
 * @property {import('./machine.js').Machine[]} machines
 * @property {string} directory for temporary files
 * @property {{ force?: boolean, 'dry-run'?: boolean, time?: string, replace?: boolean }} flags
 */

/** Locks and inspects the machines. @param {Task} task @param {boolean} mayCreateKey */
async function connect({ project, machines }, mayCreateKey) {
  // One after another, because ssh may ask about each.
  for (const machine of machines)
    await step(`${machine.id}: connecting to ${machine.ssh}`, () => machine.lock())
  const all = await allEnded(machines.map(survey))
  const members = all.filter(({ hasData }) => hasData)
  const key = project.keep === null ? '' : keyOf(members.find((facts) => facts.key !== '')?.key, mayCreateKey)
  /** @type {Cluster} */
  const cluster = {
    project,
    machines,
    key,
    generation: members.find(({ generation }) => generation !== '')?.generation ?? '',
  }
  return { cluster, all, members }
}

/** @param {Task} task */
const build = ({ project, directory }) =>
  step('building the release', async () => buildRelease(project, path.join(directory, 'release')))

/** @param {Cluster} cluster @param {Facts[]} all @param {string} release */
async function finish(cluster, all, release) {
  await complete(all, release)
  const isHealthy = await reportHealth(cluster)
  say(
    `${cluster.project.site.origin} runs the release ${release} on ${cluster.machines.map(({ id }) => id).join(', ')}`,
  )
  return isHealthy ? 0 : 1
}

/** Fails if a secret would be lost, as in a fresh clone, which has no .env files. @param {Task} task @param {Facts[]} members */
function requireVariables({ project: { variables }, flags }, members) {
  const lost = new Set(
    members
      .flatMap((facts) => facts.variables)
      .filter((name) => !(name in variables) && name !== 'PATH' && name !== 'LOCAL_URL'),
  )
  if (lost.size > 0 && !flags.force)
    refuse(
      `nothing was changed, because the running release has ${[...lost].join(', ')}, which your .env files lack. If that is intended, add --force`,
    )
}

/** Makes the dry run on a cluster that exists. Returns the machine that ran it. @param {Task} task @param {Cluster} cluster @param {Facts[]} members @param {string} release */
async function examine({ machines, flags }, cluster, members, release) {
  const serving = await findServing(members.map(({ machine }) => machine))
  if (serving === undefined) {
    if (flags.force) return undefined
    refuse(
      'nothing was changed, because no node is ready for the dry run: see `npm run deploy -- logs`. If this release repairs that, add --force. If most machines are lost, use `npm run deploy -- restore --replace`',
    )
  }
  for (const id of serving.status.voters.filter((/** @type {string} */ voter) =>
    machines.every((machine) => machine.id !== voter),
  )) {
    refuse(
      `nothing was changed, because deploy.json lacks the voter ${id}. To replace its machine, enter the new one under that name. To remove it: npm run deploy -- run member remove ${id}`,
    )
  }
  const { isPossible, isClean } = await dryRun(cluster, serving.machine, release)
  if (!isPossible) refuse('nothing was changed, because the container cannot take over the state')
  if (!isClean && !flags.force)
    refuse(
      'nothing was changed, because of the findings above. If they are intended: npm run deploy -- --force',
    )
  return serving.machine
}

/** @param {Task} task */
export async function deploy(task) {
  const release = await build(task)
  const { cluster, all, members } = await connect(task, true)
  requireVariables(task, members)
  const { hasBackup, bucketProblem } = await prepare(cluster, all, release)
  if (bucketProblem !== undefined && (members.length === 0 || !task.flags.force)) {
    refuse(
      `nothing was changed, because ${bucketProblem}${members.length === 0 ? '' : '. To deploy during an outage of the bucket, add --force'}`,
    )
  }
  if (members.length === 0 && hasBackup) {
    refuse(
      `the machines are empty, but ${cluster.project.keep} has a backup. To bring it back, put the original keep.key here and run \`npm run deploy -- restore\`. To start without its data, change "keep" in deploy.json`,
    )
  }
  const examiner = members.length === 0 ? undefined : await examine(task, cluster, members, release.id)
  if (task.flags['dry-run']) {
    say(`the release ${release.id} can be deployed; the application is unchanged`)
    return 0
  }
  await configureCaddy(cluster)
  if (members.length === 0) {
    await found(cluster, release.id)
    return finish(cluster, all, release.id)
  }
  // The container comes first, so that no new page or server meets the old one.
  if (examiner !== undefined) await switchContainer(cluster, examiner, release.id)
  /** @type {Facts[]} */
  const touched = []
  try {
    // Nodes that are all down become ready only together.
    await (examiner === undefined ? found(cluster, release.id) : roll(cluster, all, release.id, touched))
  } catch (error) {
    if (!(error instanceof Refusal) || examiner === undefined) throw error
    say(error.message)
    refuse(`the release ${release.id} was not deployed. ${await revert(cluster, all, touched)}`)
  }
  if (examiner === undefined) await switchContainer(cluster, cluster.machines[0], release.id)
  return finish(cluster, all, release.id)
}

/** @param {Task} task */
export async function back(task) {
  const { cluster, all, members } = await connect(task, false)
  const history = members.find((facts) => facts.history.length > 0)?.history ?? []
  // After an interrupted deploy, the last completed release is the one to return to. An interrupted `back` continues.
  const isComplete = members.every(({ current, running }) => current === history.at(-1) && running !== '')
  const release =
    history.at(isComplete || members.some(({ current }) => current === history.at(-2)) ? -2 : -1) ??
    refuse('there is no earlier release')
  for (const { machine } of all.filter(({ releases }) => !releases.includes(release)))
    refuse(`${machine.id} never had the release ${release}: check out that code, and deploy it`)
  const serving = await findServing(cluster.machines)
  if (serving !== undefined && !(await dryRun(cluster, serving.machine, release)).isPossible)
    refuse('nothing was changed, because the earlier container cannot take over the state')
  // The order is that of a deploy, reversed.
  await (serving === undefined ? found(cluster, release) : roll(cluster, all, release, []))
  await switchContainer(cluster, cluster.machines[0], release)
  return finish(cluster, all, release)
}

/** A restored cluster takes over the backup and sends effects, so it must not be a copy of one that runs. @param {string} evidence */
function refuseCopy(evidence) {
  refuse(
    `nothing was restored, because ${evidence}, so the application still runs elsewhere. To test the backup, use \`npm run deploy -- verify\`. To move, stop the old machines first, or add --force`,
  )
}

/** @param {URL} site */
const isServed = (site) =>
  fetch(new URL('/readyz', site), { signal: AbortSignal.timeout(5000), redirect: 'error' }).then(
    ({ ok, headers }) => ok && !headers.get('content-type')?.includes('html'),
    () => false,
  )

/** @param {Task} task */
export async function restore(task) {
  const {
    project: { keep, site },
    machines,
    flags: { time, replace, force },
  } = task
  const begun = Date.now()
  if (keep === null) refuse('there is nothing to restore from, because "keep" is false in deploy.json')
  const release = await build(task)
  const { cluster, all, members } = await connect(task, false)
  if (members.length > 0 && !replace) {
    refuse(
      `${members.map(({ machine }) => machine.id).join(', ')} already ${members.length > 1 ? 'have' : 'has'} data. To add an empty machine or to finish an interrupted restore, run \`npm run deploy\`. To replace the data by the backup's, add --replace`,
    )
  }
  requireVariables(task, members)
  const mayBeCopy = members.length === 0 && !force
  if (mayBeCopy && (await isServed(site))) refuseCopy(`${site.origin} answers`)
  await prepare(cluster, all, release)
  const [first] = machines
  const everywhere = (/** @type {string} */ what, /** @type {string} */ script) =>
    allEnded(machines.map((machine) => machine.run(what, script)))
  const running = members.filter(({ unit }) => unit !== '').map(({ machine }) => machine)
  const control = (/** @type {string} */ verb) =>
    allEnded(running.map((machine) => machine.run(`${verb} its node`, `systemctl ${verb} conflux`)))
  // The latest state includes the calls that the nodes upload as they stop. An earlier one is restored while they still serve.
  if (time === undefined) await control('stop')
  const options = `--keep-key-file ${KEY} --id ${first.id} --data ${DATA}.restored${time === undefined ? '' : ` --time=${quoted(time)}`}`
  const script = `rm -rf ${DATA}.restored\n${written(KEY, cluster.key, 'conflux')}\n${inRelease(release.id)} conflux restore ${keep} ${options}`
  const { status, stdout, output } = await step(`${first.id}: restoring from ${keep}`, () =>
    first.attempt(script),
  ).catch(async (error) => {
    await control('start').catch(() => say('the nodes may be stopped: run this command again'))
    throw error
  })
  if (status !== 0) {
    await control('start')
    refuse(`nothing was restored:\n${indented(output)}`)
  }
  if (mayBeCopy && Date.parse(/change is from (\S+)/.exec(stdout)?.[1] ?? '') > begun) {
    await first.run('remove the restored data', `rm -rf ${DATA}.restored`)
    refuseCopy('the backup has grown since this command began')
  }
  say(indented(stdout.split('\n').slice(0, 2).join('\n')))
  cluster.generation =
    /--release-effects (\d+)/.exec(stdout)?.[1] ??
    refuse(`the restore has named no generation:\n${indented(output)}`)
  const aside = `${DATA}.replaced-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}`
  await everywhere(
    'put its data aside',
    `systemctl stop conflux 2>/dev/null || true\nrm -f ${HOME}/running\n[ ! -e ${DATA} ] || mv ${DATA} ${aside}`,
  )
  if (members.length > 0)
    say(`the replaced data is in ${aside}: delete it once you are sure, because no purge reaches it`)
  await first.run(
    'use the restored data',
    `${written('/etc/conflux/generation', cluster.generation)}\nmv ${DATA}.restored ${DATA}`,
  )
  await configureCaddy(cluster)
  await step(`${first.id}: starting`, () => restart(cluster, first, release.id))
  const restored = await allEnded(machines.map(survey))
  if (machines.length > 1) await roll(cluster, restored, release.id, [])
  say('the data is restored. The container of this project now takes the place of the one in the backup')
  if ((await dryRun(cluster, first, release.id)).isClean) await switchContainer(cluster, first, release.id)
  else
    say(
      'the cluster keeps the container of the backup, because of the findings above. If they are intended: npm run deploy -- --force',
    )
  return finish(cluster, restored, release.id)
}
