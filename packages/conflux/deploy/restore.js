// The command `restore`. It brings back the data of one moment, and never runs other code on that data.

import { historyOf, releaseAt } from './history.js'
import { DATA, HOME, KEY, inRelease, written } from './layout.js'
import { quoted } from './machine.js'
import { allEnded, prepare } from './prepare.js'
import { indented, refuse, say, step } from './report.js'
import { configureCaddy, restart, roll } from './rollout.js'
import { clockOf, survey } from './survey.js'
import { build, connect, finish, requireVariables } from './task.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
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

/**
 * Restores the backup into `RESTORED` on the first machine. If that fails, the nodes continue as before.
 *
 * @param {Cluster} cluster @param {Facts[]} members @param {string} release @param {string} point the options that choose an earlier state
 */
async function download({ project: { keep }, machines: [first], key }, members, release, point) {
  const running = members.filter(({ unit }) => unit !== '').map(({ machine }) => machine)
  const control = (/** @type {string} */ verb) =>
    allEnded(running.map((machine) => machine.run(`${verb} its node`, `systemctl ${verb} conflux`)))
  // The latest state includes the calls that the nodes upload as they stop. An earlier one is restored while they still serve.
  if (point === '') await control('stop')

  const options = `--keep-key-file ${KEY} --id ${first.id} --data ${RESTORED} ${point}`
  const script = `rm -rf ${RESTORED}\n${written(KEY, key, 'conflux')}\n${inRelease(release)} conflux restore ${keep} ${options}`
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
  return {
    summary: stdout.split('\n').slice(0, 2).join('\n'),
    lastChangeMs: Date.parse(/change is from (\S+)/.exec(stdout)?.[1] ?? ''),
    generation:
      /--release-effects (\d+)/.exec(stdout)?.[1] ??
      refuse(`the restore has named no generation:\n${indented(output)}`),
  }
}

/** Stops all nodes, puts their data aside, and gives the first one the restored data. @param {Cluster} cluster @param {boolean} hadData */
async function replaceData({ machines, generation }, hadData) {
  const aside = `${DATA}.replaced-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}`
  const script = `systemctl stop conflux 2>/dev/null || true\nrm -f ${HOME}/running\n[ ! -e ${DATA} ] || mv ${DATA} ${aside}`
  await allEnded(machines.map((machine) => machine.run('put its data aside', script)))
  if (hadData)
    say(`the replaced data is in ${aside}: delete it once you are sure, because no purge reaches it`)
  await machines[0].run(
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
  const { time, index, replace, force } = task.flags
  if (time !== undefined && index !== undefined) refuse('pass either --time or --index, and not both')
  const point = Object.entries({ time, index })
    .flatMap(([flag, value]) => (value === undefined ? [] : [`--${flag}=${quoted(value)}`]))
    .join(' ')
  const begun = Date.now()
  if (keep === null) refuse('there is nothing to restore from, because "keep" is false in deploy.json')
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
  await prepare(cluster, all, built)

  const [first] = cluster.machines
  const { summary, lastChangeMs, generation } = await download(cluster, members, built.id, point)
  if (mayBeCopy && lastChangeMs > begun) {
    await first.run('remove the restored data', `rm -rf ${RESTORED}`)
    refuseCopy('the backup has grown since this command began')
  }
  say(indented(summary))
  cluster.generation = generation
  await replaceData(cluster, members.length > 0)

  // The restored cluster runs the container of the backup, whichever files its nodes are started with.
  const earlier = releaseOfThen(await allEnded(cluster.machines.map(survey)), lastChangeMs)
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
