// The files that a deploy keeps on each machine.
//
//     /opt/conflux/releases/ID     a release, with its packages. Its script `.run` has the variables
//     /opt/conflux/current         a link to the release that the service starts
//     /opt/conflux/running         what the node was last started with, once it was ready
//     /opt/conflux/history         the releases whose deploys were completed, oldest first
//     /opt/conflux/deploys         the time and the release of each completed deploy
//     /opt/conflux/parcels         what the machines that have missed the last deploy can fetch
//     /etc/conflux                 the node's id, the certificates, the key of the backup, and the released generation
//     /var/lib/conflux/data        the node's data
//     /var/lib/conflux/files       the files that the commands of operators have written
//     /var/lib/conflux/.local      the tokens of the operators' port

import net from 'node:net'
import { quoted } from './machine.js'

/** @typedef {import('./machine.js').Machine} Machine */

/**
 * @typedef {object} Cluster
 * @property {import('./project.js').Project} project
 * @property {Machine[]} machines all that deploy.json names
 * @property {Machine[]} reachable those that have answered
 * @property {string} key the content of the key file, or nothing without a backup
 * @property {string} generation of the last restore, or nothing
 */

export const HOME = '/opt/conflux'
export const DATA = '/var/lib/conflux/data'
/** Finds the name of a copy that a node has written into `DATA` before a conversion. */
export const COPY_NAME = /before-upgrade-\d+-\d+\.backup/
export const FILES = '/var/lib/conflux/files'
export const PARCELS = `${HOME}/parcels`
export const PARCEL_HOST = 'parcels.conflux.internal'
export const KEY = '/etc/conflux/keep.key'
export const UNIT = '/etc/systemd/system/conflux.service'
export const OPERATORS = '127.0.0.1:8001'
/** The node's private directory, in the home of the user conflux. */
export const SECRETS = '/var/lib/conflux/.local/state/conflux'
export const TOKEN = `${SECRETS}/${OPERATORS.replace(':', '-')}.token`
export const LOCAL_URL = 'http://127.0.0.1:3001'
export const HEADER = '# `conflux deploy` writes this file, and overwrites any change.'

/** Returns the address of the users' port, which only Caddy uses. @param {Machine} machine */
export const usersOf = (machine) => (machine.isPrivate ? machine.at(3000) : '127.0.0.1:3000')

/** Returns the start of a command that runs in a release as the application's user. @param {string} [release] */
export const inRelease = (release) =>
  `runuser -u conflux -- env TMPDIR=/var/tmp CONFLUX_AT=${OPERATORS} sh ${HOME}/${release === undefined ? 'current' : `releases/${release}`}/.run`

/** Returns a command that replaces a file atomically. @param {string} file @param {string} content @param {string} [owner] who alone can read it */
export function written(file, content, owner) {
  const access = owner === undefined ? `chmod 644 ${file}.new` : `chown ${owner}: ${file}.new`
  return `(umask 077; printf %s ${quoted(content)} > ${file}.new); ${access}; sync ${file}.new; mv ${file}.new ${file}`
}

/** Returns the flags of a node. They take precedence over conflux.toml, and none needs quotes. @param {Cluster} cluster @param {Machine} machine */
export function flagsOf({ project: { keep }, machines, generation }, machine) {
  const proxies = machine.isPrivate
    ? machines.filter((other) => other.isPrivate).map(({ address }) => address)
    : ['127.0.0.1']
  return [
    `--id ${machine.id} --data ${DATA} --http ${OPERATORS} --users ${usersOf(machine)}`,
    // A public address may not belong to any interface.
    `--listen ${machine.isPrivate ? machine.at(7001) : net.isIPv6(machine.address) ? '[::]:7001' : '0.0.0.0:7001'} --advertise ${machine.at(7001)}`,
    `--cluster-size ${machines.length} --peers ${machines.map((other) => `${other.id}=${other.at(7001)}`).join()}`,
    '--tls-ca /etc/conflux/ca.pem --tls-cert /etc/conflux/node.pem --tls-key /etc/conflux/node-key.pem',
    ...proxies.map((address) => `--trusted-proxy ${address}`),
    ...(keep === null ? [] : [`--keep ${keep} --keep-key-file ${KEY}`]),
    ...(generation === '' ? [] : [`--release-effects ${generation}`]),
  ].join(' ')
}

/** @param {Cluster} cluster @param {Machine} machine */
export const unitOf = (cluster, machine) => `${HEADER}
[Unit]
Description=conflux node
Wants=network-online.target
After=network-online.target
${cluster.project.keep?.startsWith('/') ? `RequiresMountsFor=${cluster.project.keep}\n` : ''}StartLimitIntervalSec=0

[Service]
User=conflux
StateDirectory=conflux
StateDirectoryMode=0700
ExecStart=/bin/sh ${HOME}/current/.run start ${flagsOf(cluster, machine)}
Restart=always
RestartSec=2
KillMode=mixed
OOMPolicy=continue
TimeoutStopSec=15
LimitNOFILE=65536
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
${cluster.project.keep?.startsWith('/') ? `ReadWritePaths=-${cluster.project.keep}\n` : ''}
[Install]
WantedBy=multi-user.target
`

/**
 * Returns the part of Caddy's configuration that passes the challenges of a certificate authority around the machines. The site's name
 * leads to any of them, and only the one that has asked for the certificate knows the answer.
 *
 * @param {Cluster} cluster @param {Machine} machine
 */
function challengesOf({ project: { site }, machines }, machine) {
  if (machines.length === 1 || site.protocol === 'http:') return ''
  const next = machines[(machines.indexOf(machine) + 1) % machines.length]
  return `
http://${site.host} {
	@challenge {
		path /.well-known/acme-challenge/*
		not header Conflux-Via *,${machine.id},*
	}
	route {
		reverse_proxy @challenge ${next.at(80)} {
			header_up Conflux-Via "{header.Conflux-Via},${machine.id},"
		}
		respond /.well-known/acme-challenge/* 404
		redir https://{host}{uri} 308
	}
}
`
}

/** Makes requests wait during a restart or an election. */
const WAITING = `
		lb_policy first
		health_uri /readyz
		health_interval 1s
		health_timeout 2s
		lb_try_duration 60s`

/** A request on a reused connection would be lost when the node closes it. */
const ONE_REQUEST = `
		transport http {
			keepalive off
		}`

/** Caddy replaces a visitor's `X-Forwarded-For`, but would pass on these other claims of an address. */
const NO_CLAIMS = `
		header_up -X-Real-IP
		header_up -Forwarded`

/** Serves the parcels for machines that have missed a deploy. They are encrypted, and their names are secret. */
const PARCEL_SITE = `
http://${PARCEL_HOST} {
	root * ${PARCELS}
	file_server
}
`

/** Returns Caddy's configuration. It prefers its own node, and uses the others only in a private network. @param {Cluster} cluster @param {Machine} machine */
export function caddyfileOf(cluster, machine) {
  const others = cluster.machines.filter((other) => other !== machine && other.isPrivate && machine.isPrivate)
  const upstreams = [machine, ...others].map(usersOf).join(' ')
  return `${HEADER}
${cluster.project.site.origin} {
	# Debian's Caddy can hold back only a GET. Any other request waits for a GET of /readyz, and then goes to the node that has answered.
	@write not method GET
	forward_auth @write ${upstreams} {
		uri /readyz${WAITING}${ONE_REQUEST}
	}
	reverse_proxy @write {http.reverse_proxy.upstream.hostport} {${NO_CLAIMS}${ONE_REQUEST}
	}
	reverse_proxy ${upstreams} {${NO_CLAIMS}${WAITING}${ONE_REQUEST}
	}
}

${LOCAL_URL} {
	bind 127.0.0.1
	reverse_proxy ${usersOf(machine)} {${ONE_REQUEST}
	}
}
${cluster.machines.length > 1 ? PARCEL_SITE : ''}${challengesOf(cluster, machine)}`
}
