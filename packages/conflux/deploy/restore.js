// The command `restore`. It brings back the data of one moment, and never runs other code on that data.

import { historyOf, releaseAt } from './history.js'
import { COPY_NAME, DATA, HOME, KEY, inRelease, written } from './layout.js'
import { quoted } from './machine.js'
import { allEnded, prepare } from './prepare.js'
import { indented, refuse, say, step } from './report.js'
import { configureCaddy, restart, roll } from './rollout.js'
import { clockOf, survey } from './survey.js'
import { build, connect, finish, requireVariables } from './task.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./survey.js').Facts} Facts */
/** @typedef {import('./task.js').Task} Task */

/** The data directory of a restore, until it replaces that of the node. */
const RESTORED = `${DATA}.restored`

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

/** Finds the machine that has a copy from before an upgrade. @param {Cluster} cluster @param {string} name */
async function findCopy({ machines }, name) {
  if (COPY_NAME.exec(name)?.[0] !== name)
    refuse(`--copy needs a name that a deploy has printed, before-upgrade-TIME-INDEX.backup, and got ${name}`)
  const file = `${DATA}/${name}`
  for (const machine of machines) {
    const { status, stdout } = await machine.attempt(`date -r ${file} +%s%3N`)
    if (status === 0) return { machine, file, writtenMs: Number(stdout) }
  }
  return refuse(
    `nothing was restored, because no machine has ${file}. A copy is deleted after 7 days, and by a purge`,
  )
}

/**
 * Restores the backup or a copy into `RESTORED` on the machine `first`. If that fails, the nodes continue as before.
 *
 * @param {Cluster} cluster @param {Facts[]} members @param {string} release
 * @param {{ first: Machine, point: string, file?: string }} source `point` has the options that choose an earlier state of the backup
 */
async function download({ project: { keep }, key }, members, release, { first, point, file }) {
  const running = members.filter(({ unit }) => unit !== '').map(({ machine }) => machine)
  const control = (/** @type {string} */ verb) =>
    allEnded(running.map((machine) => machine.run(`${verb} its node`, `systemctl ${verb} conflux`)))
  // The latest state includes the calls that the nodes upload as they stop. An earlier one is restored while they still serve.
  if (point === '' && file === undefined) await control('stop')

  const writeKey = file === undefined ? written(KEY, key, 'conflux') : ''
  const source = file ?? `${keep} --keep-key-file ${KEY} ${point}`
  const script = `rm -rf ${RESTORED}\n${writeKey}\n${inRelease(release)} conflux restore ${source} --id ${first.id} --data ${RESTORED}`
  const { status, stdout, output } = await step(`${first.id}: restoring from ${file ?? keep}`, () =>
    first.attempt(script),
  ).catch(async (error) => {
    await control('start').catch(() => say('the nodes may be stopped: run this command again'))
    throw error
  })
  if (status !== 0) {
    await control('start')
    refuse(`nothing was restored:\n${indented(output)}`)
  }
  return {
    summary: stdout.split('\n').slice(0, 2).join('\n'),
    lastChangeMs: Date.parse(/change is from (\S+)/.exec(stdout)?.[1] ?? ''),
    generation:
      /--release-effects (\d+)/.exec(stdout)?.[1] ??
      refuse(`the restore has named no generation:\n${indented(output)}`),
  }
}

/** Stops all nodes, puts their data aside, and gives `first` the restored data. @param {Cluster} cluster @param {Machine} first @param {boolean} hadData */
async function replaceData({ machines, generation }, first, hadData) {
  const aside = `${DATA}.replaced-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}`
  const script = `systemctl stop conflux 2>/dev/null || true\nrm -f ${HOME}/running\n[ ! -e ${DATA} ] || mv ${DATA} ${aside}`
  await allEnded(machines.map((machine) => machine.run('put its data aside', script)))
  if (hadData)
    say(`the replaced data is in ${aside}: delete it once you are sure, because no purge reaches it`)
  await first.run(
    'use the restored data',
    `${written('/etc/conflux/generation', generation)}\nmv ${RESTORED} ${DATA}`,
  )
}

/** Returns the release that ran at a time, if all machines still have it. @param {Facts[]} all @param {number} timeMs */
function releaseOfThen(all, timeMs) {
  const release = releaseAt(historyOf(all), timeMs)
  return all.every(({ releases }) => releases.includes(release ?? '')) ? release : undefined
}

/** @param {Task} task */
export async function restore(task) {
  const { keep, site } = task.project
  const { time, index, copy: copyName, replace, force } = task.flags
  if (time !== undefined && index !== undefined) refuse('pass either --time or --index, and not both')
  if (copyName !== undefined && (time ?? index) !== undefined)
    refuse('--copy cannot be combined with --time or --index')
  const point = Object.entries({ time, index })
    .flatMap(([flag, value]) => (value === undefined ? [] : [`--${flag}=${quoted(value)}`]))
    .join(' ')
  const begun = Date.now()
  if (keep === null && copyName === undefined)
    refuse('there is nothing to restore from, because "keep" is false in deploy.json')
  const built = await build(task)
  const { cluster, all, members } = await connect(task, { needsAll: true })
  if (members.length > 0 && !replace) {
    refuse(
      `${members.map(({ machine }) => machine.id).join(', ')} already ${members.length > 1 ? 'have' : 'has'} data. To add an empty machine or to finish an interrupted restore, run \`npm run deploy\`. To replace the data by the backup's, add --replace`,
    )
  }
  requireVariables(task, members)
  const mayBeCopy = members.length === 0 && !force
  if (mayBeCopy && (await isServed(site))) refuseCopy(`${site.origin} answers`)
  const copy = copyName === undefined ? undefined : await findCopy(cluster, copyName)
  await prepare(cluster, all, built)

  const first = copy?.machine ?? cluster.machines[0]
  const source = { first, point, file: copy?.file }
  const { summary, lastChangeMs, generation } = await download(cluster, members, built.id, source)
  if (mayBeCopy && lastChangeMs > begun) {
    await first.run('remove the restored data', `rm -rf ${RESTORED}`)
    refuseCopy('the backup has grown since this command began')
  }
  say(indented(summary))
  cluster.generation = generation
  await replaceData(cluster, first, members.length > 0)

  // The restored cluster runs the container of the backup, whichever files its nodes are started with.
  const earlier = releaseOfThen(await allEnded(cluster.machines.map(survey)), copy?.writtenMs ?? lastChangeMs)
  const release = earlier ?? built.id
  const timeMs = await clockOf(first)
  await configureCaddy(cluster)
  await step(`${first.id}: starting`, () => restart(cluster, first, release))
  const restored = await allEnded(cluster.machines.map(survey))
  if (cluster.machines.length > 1) await roll(cluster, restored, release, [])

  say('the data is restored, and the cluster runs the container of that moment')
  if (earlier === undefined) {
    say(
      'the page and the server functions are those of this project, because the machines lack the release of that moment. If this project has another container, check out the code that you want, and run `npm run deploy`',
    )
  } else if (earlier !== built.id) {
    say(
      'the page and the server functions are also those of that moment. This project has other code: correct it before you deploy again',
    )
  }
  return finish(cluster, restored, { release, timeMs })
}
