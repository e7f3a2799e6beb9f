// The commands `deploy` and `back`. Each returns its exit status.

import { historyOf, upToDate } from './history.js'
import { prepare } from './prepare.js'
import { Refusal, refuse, say } from './report.js'
import { configureCaddy, dryRun, findServing, found, revert, roll, switchContainer } from './rollout.js'
import { clockOf, timeBeforeMigration } from './survey.js'
import { build, connect, finish, requireVariables } from './task.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./survey.js').Facts} Facts */
/** @typedef {import('./task.js').Task} Task */

/** Makes the dry run on a cluster that exists. Returns the machine that ran it. @param {Task} task @param {Cluster} cluster @param {Facts[]} members @param {string} release */
async function examine({ machines, flags }, cluster, members, release) {
  const serving = await findServing(members.map(({ machine }) => machine))
  if (serving === undefined) {
    if (flags.force) return undefined
    refuse(
      'nothing was changed, because no node is ready for the dry run: see `npm run deploy -- logs`. If this release repairs that, add --force. If most machines are lost, use `npm run deploy -- restore --replace`',
    )
  }
  const names = new Set(machines.map(({ id }) => id))
  const unlisted = serving.status.voters.find((/** @type {string} */ voter) => !names.has(voter))
  if (unlisted !== undefined) {
    refuse(
      `nothing was changed, because deploy.json lacks the voter ${unlisted}. If its machine is down, leave it in that file, and deploy. To replace the machine, enter the new one under that name. To remove it: npm run deploy -- run member remove ${unlisted}`,
    )
  }
  const { isPossible, hasWarnings } = await dryRun(cluster, serving.machine, release)
  if (!isPossible) refuse('nothing was changed, because the container cannot take over the state')
  if (hasWarnings && !flags.force) {
    refuse(
      'nothing was changed, because of the findings above. If they are intended: npm run deploy -- --force',
    )
  }
  return serving.machine
}

/** Fails if the backup's location forbids this deploy. @param {Task} task @param {boolean} isNew @param {Awaited<ReturnType<typeof prepare>>} checked */
function requireBucket({ project, flags }, isNew, { hasBackup, bucketProblem }) {
  if (bucketProblem !== undefined && (isNew || !flags.force)) {
    const advice = isNew ? '' : '. To deploy during an outage of the bucket, add --force'
    refuse(`nothing was changed, because ${bucketProblem}${advice}`)
  }
  if (isNew && hasBackup) {
    refuse(
      `the machines are empty, but ${project.keep} has a backup. To bring it back, put the original keep.key here and run \`npm run deploy -- restore\`. To start without its data, change "keep" in deploy.json`,
    )
  }
}

/** Returns the advice on undoing the last upgrade, if that has migrated the state. @param {Cluster} cluster @param {Machine} machine */
async function undoingMigration({ project }, machine) {
  const time = project.keep === null ? undefined : await timeBeforeMigration(machine)
  return (
    time &&
    `To return to the moment before that migration, and lose all later calls: npm run deploy -- restore --replace --time ${time}`
  )
}

/** @param {Task} task */
export async function deploy(task) {
  const built = await build(task)
  const release = built.id
  const { cluster, all, members } = await connect(task, { mayCreateKey: true })
  const isNew = members.length === 0
  requireVariables(task, members)
  requireBucket(task, isNew, await prepare(cluster, all, built))
  const examiner = isNew ? undefined : await examine(task, cluster, members, release)
  if (task.flags['dry-run']) {
    say(`the release ${release} can be deployed; the application is unchanged`)
    return 0
  }

  await configureCaddy(cluster)
  const [first] = cluster.reachable
  if (examiner === undefined) {
    const timeMs = await clockOf(first)
    // Nodes that are all down become ready only together.
    await found(cluster, release)
    if (!isNew) await switchContainer(cluster, first, release, task.flags)
    return finish(cluster, all, { release, timeMs })
  }

  // The container comes first, so that no new page or server meets the old one.
  await switchContainer(cluster, examiner, release, task.flags)
  const timeMs = await clockOf(examiner)
  /** @type {Facts[]} */
  const touched = []
  try {
    await roll(cluster, all, release, touched)
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    say(error.message)
    refuse(`the release ${release} was not deployed. ${await revert(cluster, all, touched)}`)
  }
  return finish(cluster, all, { release, timeMs })
}

/** Returns the release that `back` leads to. @param {Facts[]} members */
function earlierRelease(members) {
  if (members.length === 0) refuse('there is no earlier release')
  const { releases } = historyOf(members)
  const current = upToDate(members)
  const isComplete = current.every((facts) => facts.current === releases.at(-1) && facts.running !== '')
  const isGoingBack = current.some((facts) => facts.current === releases.at(-2))
  // After an interrupted deploy, the last completed release is the one to return to. An interrupted `back` continues.
  return releases.at(isComplete || isGoingBack ? -2 : -1) ?? refuse('there is no earlier release')
}

/** Fails unless the container of an earlier release can take over. @param {Task} task @param {Cluster} cluster @param {Machine} machine @param {string} release */
async function examineEarlier({ flags }, cluster, machine, release) {
  const { isPossible, hasWarnings } = await dryRun(cluster, machine, release)
  if (!isPossible) {
    const advice = await undoingMigration(cluster, machine)
    refuse(
      `nothing was changed, because the earlier container cannot take over the state${advice ? `. ${advice}` : ''}`,
    )
  }
  if (hasWarnings && !flags.force) {
    refuse(
      'nothing was changed, because of the findings above. If they are intended: npm run deploy -- back --force',
    )
  }
}

/** @param {Task} task */
export async function back(task) {
  const { cluster, all, members } = await connect(task, {})
  const release = earlierRelease(members)
  const lacking = all.find(({ releases }) => !releases.includes(release))
  if (lacking !== undefined) {
    refuse(`${lacking.machine.id} never had the release ${release}: check out that code, and deploy it`)
  }
  const serving = await findServing(cluster.reachable)
  if (serving !== undefined) await examineEarlier(task, cluster, serving.machine, release)

  // The order is that of a deploy, reversed.
  await (serving === undefined ? found(cluster, release) : roll(cluster, all, release, []))
  const [first] = cluster.reachable
  await switchContainer(cluster, first, release, task.flags)
  return finish(cluster, all, { release, timeMs: await clockOf(first) })
}
