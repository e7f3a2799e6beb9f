// Changes what the machines run: the container, and then one node after another.

import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { HOME, KEY, UNIT, caddyfileOf, inRelease, unitOf, written } from './layout.js'
import { quoted } from './machine.js'
import { allEnded } from './prepare.js'
import { indented, refuse, say, step } from './report.js'
import { awaitReady, healthOf } from './survey.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./survey.js').Facts} Facts */

/** The number of completed releases that stay on a machine. */
const RELEASES_KEPT = 3

/** The first base of the backup is awaited for this long. */
const BACKUP_WAIT_MS = 30_000

/** Identifies everything that a node reads when it starts. @param {string[]} parts */
const fingerprintOf = (...parts) => createHash('sha256').update(parts.join('\0')).digest('hex')

/** Restarts a node, and waits until it is ready. @param {Cluster} cluster @param {Machine} machine @param {string} release @param {string} [unit] */
export async function restart(cluster, machine, release, unit = unitOf(cluster, machine)) {
  const { key, generation } = cluster
  await machine.run(
    'start its node',
    `
rm -f ${HOME}/running
${key === '' ? '' : written(KEY, key, 'conflux')}
${written('/etc/conflux/generation', generation)}
${written(UNIT, unit)}
ln -sfn releases/${release} ${HOME}/current.new
mv -T ${HOME}/current.new ${HOME}/current
systemctl daemon-reload
systemctl enable --quiet conflux
sync --file-system ${HOME} /etc
systemctl restart conflux`,
  )
  await awaitReady(machine)
  await machine.run('record its release', written(`${HOME}/running`, fingerprintOf(release, unit, key)))
}

/** Updates Caddy. A reload closes its WebSockets, so an unchanged configuration is left alone. @param {Cluster} cluster */
export function configureCaddy(cluster) {
  return allEnded(
    cluster.machines.map((machine) =>
      machine.run(
        'configure Caddy',
        `
cd /etc/caddy
${written('conflux.caddy', caddyfileOf(cluster, machine))}
grep -qx 'import conflux.caddy' Caddyfile || printf '\\nimport conflux.caddy\\n' >> Caddyfile
systemctl enable --quiet caddy
if ! systemctl is-active --quiet caddy || ! cmp -s conflux.caddy ${HOME}/caddy.loaded; then
  systemctl reload-or-restart caddy || { journalctl --unit caddy --lines 10 --output cat --no-pager; exit 1; }
  cp conflux.caddy ${HOME}/caddy.loaded
fi`,
      ),
    ),
  )
}

/** Starts the nodes of a new cluster together, because none is ready alone. @param {Cluster} cluster @param {string} release */
export async function found(cluster, release) {
  await step('starting the cluster', () =>
    allEnded(cluster.machines.map((machine) => restart(cluster, machine, release))),
  )
}

/** Returns a machine whose node serves, and its status. It waits briefly for a node that is starting. @param {Machine[]} machines */
export async function findServing(machines) {
  for (const end = Date.now() + 20_000; Date.now() < end; await sleep(500)) {
    for (const machine of machines) {
      const { isReady, status } = await healthOf(machine)
      if (isReady && status !== undefined) return { machine, status }
    }
  }
  return undefined
}

/** Returns the command that switches the cluster to a release's container. Members that are down follow when they return. @param {Machine[]} machines @param {string} release */
async function upgradeCommand(machines, release) {
  const all = (await Promise.all(machines.map(healthOf)))
    .filter(({ isReady }) => isReady)
    .flatMap(({ status }) => status ?? [])
  const down = new Set(
    all
      .flatMap(({ voters, learners }) => voters.concat(learners))
      .filter((id) => all.every((status) => status.id !== id)),
  )
  return `${inRelease(release)} upgrade${down.size === 0 ? '' : ` --without ${quoted([...down].join())}`}`
}

/**
 * Tries the container of a release on a copy of the state. A result that is possible but not clean has warnings.
 *
 * @param {Cluster} cluster @param {Machine} machine @param {string} release
 */
export async function dryRun({ machines }, machine, release) {
  const command = `${await upgradeCommand(machines, release)} --dry-run`
  const { status, stdout, output } = await step('trying the container on a copy of the state', () =>
    machine.attempt(command),
  )
  const isPossible = stdout.includes('nothing has changed yet')
  say(indented((isPossible ? stdout : output).replace(/^To upgrade only from.*/m, '')))
  // Open pages may still call a method that is removed.
  return { isPossible, isClean: status === 0 && !/^ {2}removed methods:/m.test(stdout) }
}

/** @param {Cluster} cluster @param {Machine} machine @param {string} release */
export async function switchContainer({ machines }, machine, release) {
  const command = `${await upgradeCommand(machines, release)} --note 'release ${release}'`
  await step('switching the container', () => machine.run('switch the container', command))
}

/** Fails if the cluster would stop serving while `machine` restarts. One machine has no choice. @param {Machine[]} machines @param {Machine} machine */
async function requireMajority(machines, machine) {
  for (const end = Date.now() + 20_000; machines.length > 1; await sleep(500)) {
    const all = await Promise.all(machines.map(healthOf))
    const down = machines.filter((_, nth) => !all[nth].isReady)
    if (down.includes(machine) || 2 * (machines.length - down.length - 1) > machines.length) return
    if (Date.now() > end)
      refuse(
        `${machine.id} was not restarted, because the cluster would lose its majority: ${down.map(({ id }) => id).join(' and ')} must be ready first`,
      )
  }
}

/**
 * Brings each node to a release, unless it runs that already. It stops at the first one that does not become ready.
 *
 * @param {Cluster} cluster @param {Facts[]} all @param {string} release @param {Facts[]} touched receives each machine before it is changed
 */
export async function roll(cluster, all, release, touched) {
  const health = await Promise.all(all.map(({ machine }) => healthOf(machine)))
  const nodes = all.map((facts, nth) => ({ facts, ...health[nth] }))
  const voters = nodes.find(({ isReady }) => isReady)?.status?.voters ?? []
  const isNew = (/** @type {Facts} */ { hasData, machine }) =>
    !hasData || (voters.length > 0 && !voters.includes(machine.id))
  // New and broken nodes come first, because they add to the majority. The leader comes last, so that it changes only once.
  const rank = (/** @type {typeof nodes[0]} */ { facts, isReady, status }) =>
    isNew(facts) ? 0 : !isReady ? 1 : status?.role === 'leader' ? 3 : 2
  for (const { facts, isReady, status } of nodes.toSorted((one, other) => rank(one) - rank(other))) {
    const { machine, running } = facts
    if (
      isReady &&
      status?.server?.running !== false &&
      running === fingerprintOf(release, unitOf(cluster, machine), cluster.key)
    ) {
      say(`${machine.id}: runs this release already`)
    } else {
      if (!isNew(facts)) await requireMajority(cluster.machines, machine)
      touched.push(facts)
      await step(`${machine.id}: ${facts.hasData ? 'restarting' : 'joining'}`, () =>
        restart(cluster, machine, release),
      )
    }
    if (isNew(facts))
      await step(`${machine.id}: becoming a voter`, () =>
        machine.run('become a voter', `${inRelease()} conflux member add ${machine.id}`),
      )
  }
}

/** Returns the machines that a failed deploy has changed, and the container, to the last completed release. @param {Cluster} cluster @param {Facts[]} all @param {Facts[]} touched */
export async function revert(cluster, all, touched) {
  const release = all.find(({ history }) => history.length > 0)?.history.at(-1)
  if (release === undefined) return 'There is no earlier release. Fix the cause, and deploy again'
  // An earlier, interrupted run may have changed further machines.
  const others = all.filter((facts) => !touched.includes(facts) && facts.current !== release)
  for (const { machine, unit, releases } of [...touched.toReversed(), ...others]) {
    // A new machine lacks that release, and may already be needed for the majority.
    if (releases.includes(release))
      await step(`${machine.id}: going back to ${release}`, () => restart(cluster, machine, release, unit))
  }
  const serving = await findServing(
    all.filter(({ releases }) => releases.includes(release)).map(({ machine }) => machine),
  )
  const ran = await serving?.machine.attempt(
    `${await upgradeCommand(cluster.machines, release)} --note 'a deploy has failed'`,
  )
  if (ran?.status === 0) return `The cluster runs the release ${release} again`
  return `The nodes run the release ${release} again, but the cluster keeps the new container. Fix the cause, and deploy again:\n${indented(ran?.output ?? 'no node is ready')}`
}

/** Records a completed deploy, and removes the releases that are no longer needed. @param {Facts[]} all @param {string} release */
export function complete(all, release) {
  const earlier = all.map(({ history }) => history).toSorted((one, other) => other.length - one.length)[0]
  const history = [...earlier.filter((id) => id !== release), release].slice(-RELEASES_KEPT)
  return allEnded(
    all.map(({ machine }) =>
      machine.run(
        'remove old releases',
        `
${written(`${HOME}/history`, history.map((id) => `${id}\n`).join(''))}
for id in $(ls ${HOME}/releases); do grep -qx "$id" ${HOME}/history || { rm -rf ${HOME}/upload; mv ${HOME}/releases/"$id" ${HOME}/upload; }; done
rm -rf ${HOME}/upload`,
      ),
    ),
  )
}

/** Waits for the backup, and prints the troubles of all nodes. Returns whether there are none. @param {Cluster} cluster */
export async function reportHealth({ machines, project: { keep } }) {
  for (const end = Date.now() + BACKUP_WAIT_MS; ; await sleep(500)) {
    const all = (await Promise.all(machines.map(healthOf))).map(({ status }) => status)
    const isKept =
      keep === null || all.some((status) => status?.backup?.base_ms && status.backup.lag_ms < 5000)
    const troubles = all.flatMap((status) =>
      (status?.troubles ?? []).map(
        (/** @type {any} */ it) => `${status.id} needs attention: ${it.problem}. ${it.next_step}`,
      ),
    )
    // A node notices only after a moment that a restarted member is back.
    if ((!isKept || troubles.length > 0) && Date.now() < end - (isKept ? BACKUP_WAIT_MS - 5000 : 0)) continue
    troubles.forEach(say)
    say(
      keep === null
        ? 'there is no backup, because "keep" is false'
        : isKept
          ? `the backup in ${keep} is up to date`
          : `the backup in ${keep} is not complete yet: check it with \`npm run deploy -- status\``,
    )
    return troubles.length === 0
  }
}
