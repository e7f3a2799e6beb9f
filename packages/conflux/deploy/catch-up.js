// Lets a machine that has missed a deploy catch up by itself.
//
// The deploy leaves a *parcel* for that machine on the others: the release, and the script that it would have run there. Their Caddy
// serves the parcel at port 80. Every machine of a cluster asks for its parcel twice a minute. A parcel is encrypted and
// authenticated with the key of the cluster's certificate authority, which only root on those machines can read.

import { HEADER, HOME, PARCELS, PARCEL_HOST, written } from './layout.js'
import { quoted } from './machine.js'

/** @typedef {import('./layout.js').Cluster} Cluster */
/** @typedef {import('./machine.js').Machine} Machine */

const SERVICE = 'conflux-catch-up'

/** The program `parcel name|seal|open ID`. It prints the secret name of a machine's parcel, or converts its standard input. */
const PARCEL_TOOL = `
const crypto = require('node:crypto')
const fs = require('node:fs')
const [verb, id] = process.argv.slice(1)
const derive = (purpose) => crypto.createHmac('sha256', fs.readFileSync('/etc/conflux/ca-key.pem')).update(purpose + ' of ' + id).digest()
if (verb === 'name') {
  console.log(derive('parcel name').toString('hex'))
} else if (verb === 'seal') {
  const nonce = crypto.randomBytes(12)
  const cipher = crypto.createCipheriv('aes-256-gcm', derive('parcel key'), nonce)
  process.stdout.write(Buffer.concat([nonce, cipher.update(fs.readFileSync(0)), cipher.final(), cipher.getAuthTag()]))
} else {
  const sealed = fs.readFileSync(0)
  const cipher = crypto.createDecipheriv('aes-256-gcm', derive('parcel key'), sealed.subarray(0, 12), { authTagLength: 16 })
  cipher.setAuthTag(sealed.subarray(-16))
  process.stdout.write(Buffer.concat([cipher.update(sealed.subarray(12, -16)), cipher.final()]))
}`

const DEFINE_PARCEL_TOOL = `parcel() { node -e ${quoted(PARCEL_TOOL)} "$@"; }`

/** Returns the script that asks the other machines for a parcel, and runs the first new one. @param {Cluster} cluster @param {Machine} machine */
const fetchScript = ({ machines }, machine) => `${HEADER}
set -eu
${DEFINE_PARCEL_TOOL}
name=$(parcel name ${machine.id})
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for peer in ${machines.flatMap((other) => (other === machine ? [] : quoted(other.at(80)))).join(' ')}; do
  seen=${HOME}/parcel-of-$peer
  touch "$seen"
  status=$(curl --silent --globoff --noproxy '*' --connect-timeout 5 --max-time 1800 --max-filesize 2G --header 'Host: ${PARCEL_HOST}' \\
    --etag-compare "$seen" --etag-save "$work/etag" --output "$work/sealed" --write-out '%{http_code}' "http://$peer/$name") || continue
  [ "$status" = 200 ] && parcel open ${machine.id} < "$work/sealed" > "$work/parcel.tar.gz" || continue
  rm -rf "$work/parcel"
  mkdir "$work/parcel"
  tar -xzf "$work/parcel.tar.gz" --no-same-owner -C "$work/parcel"
  # A running deploy holds the first lock, and brings this machine up to date itself.
  (cd "$work/parcel"; flock --nonblock /run/conflux-deploy.lock flock /run/conflux-step.lock sh -eu apply </dev/null)
  cp "$work/etag" "$seen"
done
`

const UNIT = `${HEADER}
[Unit]
Description=conflux: catch up with a deploy that this machine has missed
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/bin/sh -c 'while true; do sh ${HOME}/catch-up; sleep 30; done'
Restart=always

[Install]
WantedBy=multi-user.target
`

/** Returns the script that makes a machine ask for parcels. It also withdraws the parcels of earlier deploys. @param {Cluster} cluster @param {Machine} machine */
export function installCatchUp(cluster, machine) {
  if (cluster.machines.length === 1) return `systemctl disable --now --quiet ${SERVICE} 2>/dev/null || true`
  return `
rm -rf ${PARCELS}
${written(`${HOME}/catch-up`, fetchScript(cluster, machine))}
${written(`/etc/systemd/system/${SERVICE}.service`, UNIT)}
systemctl daemon-reload
systemctl enable --now --quiet ${SERVICE}`
}

/**
 * Returns the script that leaves a parcel on a machine.
 *
 * @param {object} parcel
 * @param {Machine} parcel.recipient
 * @param {string} parcel.release
 * @param {number} parcel.timeMs of the deploy. A recipient with a later deploy ignores the parcel
 * @param {string} parcel.script runs on the recipient, once the release's files are in the directory `upload`
 */
export function leaveParcel({ recipient, release, timeMs, script }) {
  const apply = `
last=$(tail -n 1 ${HOME}/deploys 2>/dev/null | cut -d ' ' -f 1)
[ "\${last:-0}" -lt ${timeMs} ] || exit 0
echo 'catching up with the release ${release}'
rm -rf ${HOME}/upload
mkdir -m 700 ${HOME}/upload
tar -xf release.tar --no-same-owner -C ${HOME}/upload
cd /
${script}`
  return `(
${DEFINE_PARCEL_TOOL}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
${written('"$work"/apply', apply, 'root')}
tar -cf "$work"/release.tar -C ${HOME}/releases/${release} --exclude node_modules --exclude ./.node .
tar -czf "$work"/parcel.tar.gz -C "$work" apply release.tar
parcel seal ${recipient.id} < "$work"/parcel.tar.gz > "$work"/sealed
install -d -m 755 ${PARCELS}
install -m 644 "$work"/sealed ${PARCELS}/.new
sync ${PARCELS}/.new
mv ${PARCELS}/.new ${PARCELS}/"$(parcel name ${recipient.id})"
)`
}
