// Brings a machine to the point where it could run a release. None of this affects a running node, and all of it can be repeated.

import { HOME, KEY, flagsOf, inRelease, written } from './layout.js'
import { INSTALL_FILE } from './packages.js'
import { indented, refuse, step } from './report.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */
/** @typedef {import('./release.js').Release} Release */
/** @typedef {import('./survey.js').Facts} Facts */

/** The deploy does not renew the nodes' certificates, so they last for 20 years. */
const CERTIFICATE_DAYS = 7300

const INSTALL = `
[ -d /run/systemd/system ] && command -v apt-get >/dev/null || { echo 'the machine must run Debian with systemd'; exit 1; }
version=$(node --version 2>/dev/null) || version=
case $version in v2[6-9].* | v[3-9][0-9].*) ;; *)
  echo "it needs Node 26 or later, and has \${version:-none}: install it in /usr or /usr/local, from https://nodejs.org/en/download"; exit 1
esac
command -v npm >/dev/null || { echo 'it has Node without npm: install npm in /usr or /usr/local'; exit 1; }
missing=
for program in caddy curl; do command -v $program >/dev/null || missing="$missing $program"; done
if [ -n "$missing" ]; then
  export DEBIAN_FRONTEND=noninteractive
  # A new machine may still be installing its updates.
  for attempt in 1 2 3 4 5 6; do apt-get -q update && break; sleep 10; done
  apt-get -q -y -o DPkg::Lock::Timeout=600 --no-install-recommends install ca-certificates $missing
fi
id conflux >/dev/null 2>&1 || useradd --system --home-dir /var/lib/conflux --shell /usr/sbin/nologin conflux
install -d -m 755 ${HOME} ${HOME}/releases /etc/conflux
install -d -m 700 -o conflux -g conflux /var/lib/conflux /var/cache/conflux`

/**
 * Returns the script that turns the directory `upload` into a release, unless the machine has that release.
 *
 * Each release gets its own installation, in its final place and with its variables, because a `postinstall` script may use any file of
 * the project, and may write down paths. The file `.node` marks a complete release.
 *
 * @param {string} id
 */
export const installPackages = (id) => `
if [ ! -e ${HOME}/releases/${id}/.node ]; then
  rm -rf ${HOME}/releases/${id}
  chown -R conflux: ${HOME}/upload
  mv ${HOME}/upload ${HOME}/releases/${id}
  if [ -e ${HOME}/releases/${id}/${INSTALL_FILE} ]; then
    ${inRelease(id)} sh ${HOME}/releases/${id}/${INSTALL_FILE} /var/cache/conflux
  else
    ${inRelease(id)} npm ci --omit=dev --no-audit --no-fund --prefer-offline --cache /var/cache/conflux
  fi
  sync --file-system ${HOME}
  ${written(`${HOME}/releases/${id}/.node`, '')}
fi`

/** @param {string} keep */
const createBackupDirectory = (keep) => `
[ -d ${keep} ] && existing=${keep} || existing=$(dirname ${keep})
disk=$(stat -L -c %d "$existing" 2>/dev/null) && ! stat -L -c %d / /var/lib/conflux | grep -qx "$disk" || { echo '${keep} is not on a disk of its own: mount one there'; exit 1; }
[ -d ${keep} ] || { mkdir -m 700 ${keep}; chown conflux: ${keep}; }
for folder in ${keep} ${keep}/bases; do
  [ ! -e $folder ] || runuser -u conflux -- test -w $folder || { echo 'the node cannot write to ${keep}: run chown -R conflux: ${keep}'; exit 1; }
done`

/** Uploads the release, unless the machine has it. @param {Cluster} cluster @param {Facts} facts @param {Release} release */
async function install({ project: { keep }, key }, { machine, releases, hasData, key: oldKey }, release) {
  // A running node gets a new key when it is restarted.
  const needsKey = key !== '' && (!hasData || oldKey === '')
  const script = [
    INSTALL,
    written('/etc/conflux/id', machine.id),
    needsKey ? written(KEY, key, 'conflux') : '',
  ]
  if (keep?.startsWith('/')) script.push(createBackupDirectory(keep))
  await step(`${machine.id}: checking Caddy, Node and the user conflux`, () =>
    machine.run('set up the machine', script.join('\n')),
  )
  if (releases.includes(release.id)) return
  await step(`${machine.id}: uploading`, () => machine.upload(release.directory, `${HOME}/upload`))
  await step(`${machine.id}: installing the packages`, () =>
    machine.run('install the packages', installPackages(release.id)),
  )
}

/** @typedef {Pick<Facts, 'authority' | 'authorityKey'>} Authority */

/**
 * Issues a node's certificate. Every machine has the authority, so that any of them can be lost.
 *
 * @param {Machine} machine @param {string} release @param {Authority | undefined} shared is created if it is missing @returns {Promise<Authority>}
 */
async function issueCertificate(machine, release, shared) {
  const { stdout } = await machine.run(
    'create its certificate',
    `
tls=$(mktemp -d /var/tmp/conflux-tls.XXXXXX)
trap 'rm -rf "$tls"' EXIT
${shared === undefined ? '' : `${written('"$tls"/ca.pem', shared.authority, 'conflux')}\n${written('"$tls"/ca-key.pem', shared.authorityKey, 'conflux')}`}
chown conflux: "$tls"
${inRelease(release)} conflux tls init "$tls" --names ${machine.id} --days ${CERTIFICATE_DAYS} >&2
install -m 600 -o conflux "$tls"/${machine.id}-key.pem /etc/conflux/node-key.pem
install -m 644 "$tls"/${machine.id}.pem /etc/conflux/node.pem
install -m 600 "$tls"/ca-key.pem /etc/conflux/ca-key.pem
install -m 644 "$tls"/ca.pem /etc/conflux/ca.pem
sync --file-system /etc/conflux
printf '\\0'; cat /etc/conflux/ca.pem; printf '\\0'; cat /etc/conflux/ca-key.pem`,
  )
  const [, authority, authorityKey] = stdout.split('\0')
  return { authority, authorityKey }
}

/** Like `Promise.all`, but lets all work end before it reports a failure. @template T @param {Promise<T>[]} work */
export const allEnded = (work) => Promise.allSettled(work).then(() => Promise.all(work))

/**
 * Prepares all machines, and lets each node check its settings.
 *
 * @param {Cluster} cluster @param {Facts[]} all @param {Release} release
 * @returns {Promise<{ hasBackup: boolean, bucketProblem: string | undefined }>}
 */
export async function prepare(cluster, all, release) {
  await allEnded(all.map((facts) => install(cluster, facts, release)))
  /** @type {Authority | undefined} */
  let shared = all.find((facts) => facts.hasData && facts.authority !== '')
  const authorities = new Set(
    all.filter((facts) => facts.hasData && facts.authority !== '').map((facts) => facts.authority),
  )
  if (authorities.size > 1)
    refuse('the machines of deploy.json belong to different clusters: list only those of one')
  for (const { machine, hasData, authority } of all) {
    if (!hasData || authority === '') shared = await issueCertificate(machine, release.id, shared)
  }
  const check = (/** @type {Machine} */ machine) =>
    machine.attempt(`${inRelease(release.id)} start ${flagsOf(cluster, machine)} --check`)
  const checks = await step('checking the settings of each node', () =>
    allEnded(cluster.reachable.map(check)),
  )
  for (const [nth, { status, output }] of checks.entries()) {
    if (status !== 0)
      refuse(
        `nothing was changed, because ${cluster.reachable[nth].id} cannot run this release:\n${indented(output)}`,
      )
  }
  const output = checks.map((ran) => ran.output).join('\n')
  return {
    hasBackup: /^keeps a backup in .*, which reaches back/m.test(output),
    bucketProblem: /^warning: (the backup in .*)/m.exec(output)?.[1],
  }
}
