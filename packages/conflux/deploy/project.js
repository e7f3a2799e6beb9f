// Reads the project in the current directory: deploy.json, conflux.toml, the variables, and the key of the backup.

import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { ignoreInGit } from './private-files.js'
import { refuse, say } from './report.js'
import { readText } from './text.js'
import { readVariables } from './variables.js'

export const KEY_FILE = 'keep.key'

const EXAMPLE =
  '{ "site": "https://shop.example", "machines": { "a": "root@203.0.113.1" }, "keep": "s3://my-bucket/shop" }'

/**
 * @typedef {object} Destination
 * @property {string} id of the node
 * @property {string} ssh
 * @property {string} [address] at which the other machines reach this one
 *
 * @typedef {object} Project
 * @property {URL} site
 * @property {Destination[]} machines
 * @property {string | null} keep the location of the backup
 * @property {string | null} build the command that builds the page
 * @property {string} start the command that runs a node, and accepts its flags
 * @property {string[]} exclude
 * @property {string} app the container's file
 * @property {Record<string, string>} variables
 */

/** @param {string} name @param {unknown} value @param {string} expected @returns {never} */
function wrong(name, value, expected) {
  refuse(`deploy.json: "${name}" is ${JSON.stringify(value) ?? 'missing'}, and must be ${expected}`)
}

/** @param {unknown} value @param {RegExp} pattern @returns {value is string} */
const matches = (value, pattern) => typeof value === 'string' && pattern.test(value)

/** @param {unknown} site */
function siteOf(site) {
  if (!matches(site, /^(?:https?:\/\/)?[a-z\d][a-z\d.-]*\/?$/i))
    wrong(
      'site',
      site,
      'the address of the application, without a port or a path, as in "https://shop.example"',
    )
  return new URL(site.includes('://') ? site : `https://${site}`)
}

/** @param {any} machines @returns {Destination[]} */
function destinationsOf(machines) {
  if (
    typeof machines !== 'object' ||
    machines === null ||
    Array.isArray(machines) ||
    Object.keys(machines).length === 0
  ) {
    wrong('machines', machines, 'an object with a name for each machine, as in { "a": "root@203.0.113.1" }')
  }
  const all = Object.entries(machines).map(([id, given]) => {
    const { ssh, address, ...rest } =
      typeof given === 'object' && given !== null ? given : { ssh: given, address: undefined }
    if (!matches(id, /^[a-z][a-z\d-]{0,30}$/))
      wrong('machines', id, 'keyed by names of small letters, digits and hyphens')
    if (!matches(ssh, /^\w[\w.@:/[\]-]*$/) || Object.keys(rest).length > 0) {
      wrong(
        `machines.${id}`,
        given,
        'what you pass to ssh, as in "root@203.0.113.1", or { "ssh": ..., "address": "10.0.0.1" }',
      )
    }
    if (address !== undefined && !matches(address, /^[a-z\d:][a-z\d.:-]*$/i))
      wrong(`machines.${id}.address`, address, 'an IP address or a host name')
    return { id, ssh, address }
  })
  const twice = all.find((one) => all.find((other) => other.ssh === one.ssh) !== one)
  if (twice !== undefined) wrong(`machines.${twice.id}`, twice.ssh, 'a machine of its own')
  if (all.length === 2)
    refuse('deploy.json has two machines, which stop as soon as either fails: use one or three')
  return all
}

/** @param {URL} site */
function variablesOf(site) {
  /** @type {Record<string, string>} */
  const variables = { ...readVariables('production'), NODE_ENV: 'production', SITE_URL: site.origin }
  // The deploy chooses the port.
  delete variables.PORT
  return variables
}

function readSettings() {
  if (!fs.existsSync('deploy.json')) refuse(`this directory has no deploy.json: create one with ${EXAMPLE}`)
  const text = readText('deploy.json')
  try {
    return { ...JSON.parse(text) }
  } catch (error) {
    return refuse(`deploy.json is not JSON: ${/** @type {Error} */ (error).message}`)
  }
}

/** @returns {Project} */
export function readProject() {
  const {
    site: givenSite,
    machines,
    keep,
    build = null,
    start = 'conflux node --config conflux.toml',
    exclude = [],
    ...rest
  } = readSettings()
  for (const name of Object.keys(rest))
    refuse(`deploy.json: "${name}" is not a setting; they are site, machines, keep, build, start and exclude`)
  if (givenSite === '') refuse(`deploy.json is not filled in yet. It needs values such as ${EXAMPLE}`)
  const site = siteOf(givenSite)
  if (keep !== false && !matches(keep, /^(?:s3:\/)?\/[\w./-]+$/))
    wrong(
      'keep',
      keep,
      '"s3://BUCKET/PREFIX", a directory that the machines have mounted, or false for no backup',
    )
  if (build !== null && !matches(build, /\S/)) wrong('build', build, 'a command')
  if (!matches(start, /\S/)) wrong('start', start, 'a command')
  if (!Array.isArray(exclude) || !exclude.every((name) => matches(name, /^[^*]+$/)))
    wrong('exclude', exclude, 'a list of paths, without wildcards')
  const config = fs.existsSync('conflux.toml') ? readText('conflux.toml') : ''
  const app = /^\s*app\s*=\s*["'](.+?)["']/m.exec(config)?.[1]
  for (const [, name] of config.matchAll(/^\s*(token-file|users-cert)\s*=/gm)) {
    refuse(
      `remove ${name} from conflux.toml: Caddy serves HTTPS, and the node creates the token of the operators' port`,
    )
  }
  if (app === undefined || path.isAbsolute(app))
    refuse('conflux.toml must name the container by a relative path, as in app = "src/app.ts"')
  const variables = variablesOf(site)
  const opening = "would open the operators' port to every program on the machines"
  if (/^\s*open-http\s*=\s*true/m.test(config)) refuse(`remove open-http from conflux.toml: it ${opening}`)
  if (variables.CONFLUX_OPEN_HTTP === '1') refuse(`move CONFLUX_OPEN_HTTP to .env.development: it ${opening}`)
  const missing = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'].filter((name) => !variables[name])
  if (keep && keep.startsWith('s3:') && missing.length > 0)
    refuse(`the machines need credentials for ${keep}: put ${missing.join(' and ')} into .env.production`)
  return {
    site,
    machines: destinationsOf(machines),
    keep: keep || null,
    build,
    start,
    exclude,
    app,
    variables,
  }
}

/** @param {string} text */
const keysIn = (text) =>
  text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))

/**
 * Returns the content of the key file. Without one, it takes the key that the machines use, or creates one.
 *
 * @param {string | undefined} used the key file of the machines that have data @param {boolean} mayCreate
 */
export function keyOf(used, mayCreate) {
  if (!fs.existsSync(KEY_FILE)) {
    if (used === undefined && !mayCreate)
      refuse(`${KEY_FILE} is missing, and the backup is encrypted with it: put your copy into this directory`)
    fs.writeFileSync(KEY_FILE, used ?? `${randomBytes(32).toString('hex')}\n`, { mode: 0o600, flag: 'wx' })
    ignoreInGit(KEY_FILE)
    say(
      used === undefined
        ? `created ${KEY_FILE}: store it and the .env files in your password manager, because a restore needs them`
        : `copied ${KEY_FILE} from the machines`,
    )
  }
  const text = readText(KEY_FILE)
  if (used !== undefined && !keysIn(text).includes(keysIn(used)[0])) {
    refuse(
      `${KEY_FILE} lacks the key that the machines use. Move the file away to get theirs. To change the key, add the new one as the first line`,
    )
  }
  return text
}
