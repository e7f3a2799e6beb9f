// Changes what the machines run: the container, and then one node after another.

import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { historyOf } from './history.js'
import {
  COPY_NAME,
  HOME,
  KEY,
  SECRETS,
  TOKEN,
  UNIT,
  caddyfileOf,
  inRelease,
  unitOf,
  written,
} from './layout.js'
import { quoted } from './machine.js'
import { allEnded } from './prepare.js'
import { indented, printable, refuse, say, step } from './report.js'
import { awaitReady, healthOf } from './survey.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./survey.js').Facts} Facts */

/** The first base of the backup is awaited for this long. */
const BACKUP_WAIT_MS = 30_000

/** A node notices only after a moment that a restarted member is back. */
const TROUBLE_WAIT_MS = 5000

/** Identifies everything that a node reads when it starts. @param {string[]} parts */
const fingerprintOf = (...parts) => createHash('sha256').update(parts.join('\0')).digest('hex')

/** Gives all machines the same token for `/metrics`, so that one job of Prometheus can scrape them. Every machine has the authority's key. */
const WRITE_METRICS_TOKEN = `
{ echo metrics; cat /etc/conflux/ca-key.pem; } | sha256sum | cut -c1-64 |
  runuser -u conflux -- sh -ec 'umask 077; mkdir -p ${SECRETS}; cd ${SECRETS}; cat > metrics.new; sync metrics.new; mv metrics.new metrics.token'`

/** Returns the script that starts a node with a release. @param {Cluster} cluster @param {Machine} machine @param {string} release @param {string} [unit] */
export function startScript(cluster, machine, release, unit = unitOf(cluster, machine)) {
  return `
rm -f ${HOME}/running
${cluster.key === '' ? '' : written(KEY, cluster.key, 'conflux')}
${written('/etc/conflux/generation', cluster.generation)}
${WRITE_METRICS_TOKEN}
${written(UNIT, unit)}
ln -sfn releases/${release} ${HOME}/current.new
mv -T ${HOME}/current.new ${HOME}/current
systemctl daemon-reload
systemctl enable --quiet conflux
sync --file-system ${HOME} /etc
systemctl restart conflux`
}

/** Returns the script that records what a node was started with. @param {Cluster} cluster @param {Machine} machine @param {string} release @param {string} [unit] */
export const runningScript = (cluster, machine, release, unit = unitOf(cluster, machine)) =>
  written(`${HOME}/running`, fingerprintOf(release, unit, cluster.key))

/** Restarts a node, and waits until it is ready. @param {Cluster} cluster @param {Machine} machine @param {string} release @param {string} [unit] */
export async function restart(cluster, machine, release, unit) {
  await machine.run('start its node', startScript(cluster, machine, release, unit))
  await awaitReady(machine)
  await machine.run('record its release', runningScript(cluster, machine, release, unit))
}

/** Returns the script that updates Caddy. A reload closes its WebSockets, so an unchanged configuration is left alone. @param {Cluster} cluster @param {Machine} machine */
export const caddyScript = (cluster, machine) => `
cd /etc/caddy
${written('conflux.caddy', caddyfileOf(cluster, machine))}
grep -qx 'import conflux.caddy' Caddyfile || printf '\\nimport conflux.caddy\\n' >> Caddyfile
systemctl enable --quiet caddy
if ! systemctl is-active --quiet caddy || ! cmp -s conflux.caddy ${HOME}/caddy.loaded; then
  systemctl reload-or-restart caddy || { journalctl --unit caddy --lines 10 --output cat --no-pager; exit 1; }
  cp conflux.caddy ${HOME}/caddy.loaded
fi`

/** @param {Cluster} cluster */
export function configureCaddy(cluster) {
  return allEnded(
    cluster.reachable.map((machine) => machine.run('configure Caddy', caddyScript(cluster, machine))),
  )
}

/** Starts the nodes of a new cluster together, because none is ready alone. @param {Cluster} cluster @param {string} release */
export async function found(cluster, release) {
  await step('starting the cluster', () =>
    allEnded(cluster.reachable.map((machine) => restart(cluster, machine, release))),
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
  // The release brings its own conflux. Before 0.2.0, that does not find the token of a newer node.
  const token = `$([ ! -e ${TOKEN} ] || echo --token-file ${TOKEN})`
  return `${inRelease(release)} upgrade ${token}${down.size === 0 ? '' : ` --without ${quoted([...down].join())}`}`
}

/**
 * Tries the container of a release on a copy of the state.
 *
 * @param {Cluster} cluster @param {Machine} machine @param {string} release
 */
export async function dryRun({ reachable }, machine, release) {
  const command = `${await upgradeCommand(reachable, release)} --dry-run`
  const { status, stdout, output } = await step('trying the container on a copy of the state', () =>
    machine.attempt(command),
  )
  const isPossible = stdout.includes('nothing has changed yet')
  say(indented((isPossible ? stdout : output).replace(/^To upgrade only from.*/m, '')))
  return { isPossible, hasWarnings: status !== 0 }
}

/** @param {Cluster} cluster @param {Machine} machine @param {string} release @param {{ force?: boolean }} flags */
export async function switchContainer({ reachable }, machine, release, { force }) {
  const command = `${await upgradeCommand(reachable, release)} --note 'release ${release}'`
  // The release brings its own conflux. Before 0.2.0, that refuses --force, and does not need it.
  const script = force ? `${command} || ${command} --force` : command
  const { output } = await step('switching the container', () =>
    machine.run('switch the container', script, showProgress),
  )
  const advice = undoAdvice(output)
  if (advice !== undefined) say(advice)
}

/** Passes on a line of `conflux upgrade` if it reports progress, such as that of the new tables. @param {string} line */
function showProgress(line) {
  if (line.includes('an upgrade is in progress')) console.error(printable(indented(line)))
}

/** Translates the restore that `conflux upgrade` prints after a conversion into a command of the deploy. @param {string} output */
function undoAdvice(output) {
  const index = /keeps the state at index (\d+)/.exec(output)?.[1]
  if (index === undefined) return undefined
  const copy = COPY_NAME.exec(output)?.[0]
  const period = copy === undefined ? '' : ' within 7 days and before a purge'
  const point = copy === undefined ? `--index ${index}` : `--copy ${copy}`
  return `the state was converted. To return to the state at index ${index}${period}, and lose all later calls: npm run deploy -- restore --replace ${point}`
}

/**
 * Fails if the cluster would stop serving while `machine` restarts, because another node is not ready. If that is unavoidable, as
 * with one machine or with an unreachable one, requests wait in Caddy.
 *
 * @param {Cluster} cluster @param {Machine} machine
 */
async function requireMajority({ machines, reachable }, machine) {
  const isMajority = (/** @type {number} */ count) => 2 * count > machines.length
  const end = Date.now() + 20_000
  while (machines.length > 1) {
    const health = await Promise.all(reachable.map(healthOf))
    const down = reachable.filter((_, nth) => !health[nth].isReady)
    if (down.includes(machine) || isMajority(reachable.length - down.length - 1)) return
    if (down.length === 0) {
      say(`${machine.id}: calls wait during this restart, because the cluster has no node to spare`)
      return
    }
    if (Date.now() > end) {
      const names = down.map(({ id }) => id).join(' and ')
      refuse(
        `${machine.id} was not restarted, because the cluster would lose its majority: ${names} must be ready first`,
      )
    }
    await sleep(500)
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
      if (!isNew(facts)) await requireMajority(cluster, machine)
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
  const release = historyOf(all).releases.at(-1)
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
    `${await upgradeCommand(cluster.reachable, release)} --note 'a deploy has failed'`,
  )
  if (ran?.status === 0) return `The cluster runs the release ${release} again`
  return `The nodes run the release ${release} again, but the cluster keeps the new container. Fix the cause, and deploy again. To return to the earlier container despite warnings, deploy its code with --force:\n${indented(ran?.output ?? 'no node is ready')}`
}

/**
 * Waits until the backup has been read back, and prints the troubles of all nodes. Returns whether they have none, apart from missing
 * a machine that the deploy could not reach either.
 *
 * @param {Cluster} cluster
 */
export async function reportHealth({ machines, reachable, project: { keep } }) {
  const begun = Date.now()
  const isExpected = (/** @type {any} */ trouble) =>
    trouble.kind === 'member' && reachable.length < machines.length
  for (;;) {
    const statuses = (await Promise.all(reachable.map(healthOf))).flatMap(({ status }) => status ?? [])
    const troubles = statuses.flatMap(({ id, troubles: own = [] }) =>
      own.map((/** @type {any} */ trouble) => ({ id, ...trouble })),
    )
    const isWell = statuses.length === reachable.length && troubles.every(isExpected)
    const isKept =
      statuses.some(({ backup }) => isUpToDate(backup)) && troubles.every(({ kind }) => kind !== 'backup')
    const patience = keep !== null && !isKept ? BACKUP_WAIT_MS : isWell ? 0 : TROUBLE_WAIT_MS
    if (Date.now() - begun < patience) {
      await sleep(500)
      continue
    }

    for (const { id, problem, next_step: nextStep } of troubles)
      say(`${id} needs attention: ${problem}. ${nextStep}`)
    if (statuses.length < reachable.length) say('not every node has answered: see `npm run deploy -- status`')
    if (keep === null) say('there is no backup, because "keep" is false')
    else if (isKept) say(`the backup in ${keep} is up to date`)
    else say(`the backup in ${keep} is not complete yet: check it with \`npm run deploy -- status\``)
    return isWell
  }
}

/** @param {any} backup from the status of a node */
const isUpToDate = (backup) =>
  Boolean(backup?.base_ms) && backup.lag_ms < 5000 && backup.read_back_ms !== null
