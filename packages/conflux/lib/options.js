'use strict'
// Checks the options of `conflux(...)`, and describes them for Rust.

const { URL } = require('node:url')
const { PARTS, hasKinds, kindsOf, needsReducer, writesOf } = require('../cjs/exports')
const { checkEffects } = require('./effects')
const { checkNames, shown, wrong } = require('./error')
const { isMeantAsDisk, meantOption } = require('./misnamed')
const { load } = require('./native')
const { checkedServer } = require('./server')

const OF_ROOMS_AND_USERS = [
  'rooms',
  'sortRoom',
  'invariantOfAll',
  'tables',
  'selects',
  ...PARTS.filter((name) => name !== 'wake'),
]

/** The options that Rust declares for all hosts. @type {{ name: string, key: string, flag: string, min: number, needs: string }[]} */
const SETTINGS = JSON.parse(load().settings()).map((/** @type {any} */ setting) =>
  Object.assign(setting, { name: camelCase(setting.key) }),
)

/** @param {string} feature */
const settingsOf = (feature) => SETTINGS.filter(({ needs }) => needs === feature).map(({ name }) => name)

const OF_EFFECTS = ['runEffects', 'effectTimeouts', ...settingsOf('effects')]
const OF_ROOMS = settingsOf('rooms')
const OF_KEEP = ['keep', 'keepKeyFile', 'keepEvery', 'keepFor']

/** `sample`, `disguise` and `revealing` are for `conflux sim`, which runs the same module. */
const OF_CONTAINER = [
  'mutations',
  'internalMutations',
  'beforeMutation',
  'methods',
  'reduce',
  'initialState',
  'wake',
  'invariant',
  'migrate',
  'version',
  'code',
  'previous',
  'sample',
  ...OF_ROOMS_AND_USERS,
]

const OF_NODE = [
  'id',
  'clusterSize',
  'founders',
  'learner',
  'channel',
  'disk',
  'moved',
  'machine',
  'electionTimeout',
  'heartbeatInterval',
  'timeout',
  'check',
  'requestIdTime',
  'requestIdsMax',
  'audit',
  'history',
  'forgetAfter',
  'server',
  ...OF_KEEP,
  ...OF_EFFECTS,
  ...OF_ROOMS,
]

const IF_HELPER = 'If it is a helper that the container exports, rename it'

/** @param {string} name */
function camelCase(name) {
  return name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())
}

/** @param {any} options */
function checkNumbers(options) {
  for (const { name, min } of [{ name: 'requestIdsMax', min: 1 }, ...SETTINGS]) {
    if (options[name] !== undefined && !(Number.isSafeInteger(options[name]) && options[name] >= min)) {
      wrong(
        name,
        `is ${shown(name, options[name])}; it must be a whole number ${min === 0 ? 'of at least' : 'above'} 0`,
      )
    }
  }
  const { timeout, heartbeatInterval, electionTimeout, requestIdTime, forgetAfter, keepEvery, keepFor } =
    options
  const { min, max } = electionTimeout ?? {}
  for (const [name, time] of Object.entries({
    timeout,
    heartbeatInterval,
    requestIdTime,
    forgetAfter,
    keepEvery,
    keepFor,
    'electionTimeout.min': min,
    'electionTimeout.max': max,
  })) {
    const isMissing =
      time === undefined && (electionTimeout === undefined || !name.startsWith('electionTimeout'))
    if (!isMissing && !(typeof time === 'number' && time > 0)) {
      wrong(name, `must be a number of milliseconds above 0, not ${shown(name, time)}`)
    }
  }
}

/**
 * Refuses an unknown option that was probably meant as a known one. Others get a warning, because a module that is spread
 * into the options may export helpers.
 *
 * @param {Record<string, unknown>} options @param {string[]} known @param {string} prefix
 */
function checkUnknown(options, known, prefix) {
  for (const name of Object.keys(options)) {
    if (known.includes(name) || name === '__esModule') continue
    const meant = meantOption(name, options, known)
    if (meant !== undefined) wrong(prefix + name, `is not an option; did you mean "${meant}"? ${IF_HELPER}`)
    warnOnce(`"${prefix}${name}" is not an option, and is ignored`)
  }
}

/** Refuses a node that has no data directory although one of its options was meant to name one. @param {any} options */
function checkDisk(options) {
  const { disk } = options
  const orMemory = 'or pass disk: false to keep the data only in memory'
  if (disk === false || (typeof disk === 'string' && disk.trim() !== '')) return
  if ('disk' in options)
    wrong('disk', `is ${shown('disk', disk)}; it must be the path of the data directory, ${orMemory}`)
  const known = new Set([...OF_CONTAINER, ...OF_NODE])
  const name = Object.keys(options).find((key) => !known.has(key) && isMeantAsDisk(key, options[key]))
  if (name !== undefined)
    wrong(
      name,
      `is not an option, and the node has no data directory; did you mean "disk"? Pass that, ${orMemory}`,
    )
}

/** @type {Set<string>} */
const warned = new Set()

/** Several nodes of one process would repeat each warning. @param {string} text */
function warnOnce(text) {
  if (!warned.has(text)) process.emitWarning(`conflux: ${text}`)
  warned.add(text)
}

/** Checks the options that make a container. @param {any} options @param {string[]} others the other known options @param {string} [prefix] */
function checkContainer(options, others, prefix = '') {
  checkUnknown(options, [...OF_CONTAINER, ...others], prefix)
  if (hasKinds(options)) checkKinds(options, prefix)
  else checkFunctions(options, prefix)
  const { version, previous } = options
  checkVersion(version, prefix)
  if (previous === undefined) return
  if (typeof previous !== 'object' || previous === null)
    wrong(`${prefix}previous`, `must be a container, not ${shown('previous', previous)}`)
  if (hasRooms(options) !== hasRooms(previous)) {
    wrong(
      `${prefix}rooms`,
      'differs from that of "previous". An upgrade cannot add or remove rooms: start a new cluster with the new code, and import the data by calls',
    )
  }
  checkContainer(previous, others, `${prefix}previous.`)
}

/** @param {any} options */
const hasRooms = (options) => options.rooms === true || hasKinds(options)

/** @param {any} version @param {string} prefix */
function checkVersion(version, prefix) {
  if (version !== undefined && version !== version >>> 0)
    wrong(`${prefix}version`, `must be a whole number, not ${shown('version', version)}`)
}

/** A kind is a module, whose other exports are its own. @param {any} options @param {string} prefix */
function checkKinds(options, prefix) {
  const kinds = kindsOf(options)
  if (typeof kinds === 'string') return wrong(`${prefix}rooms`, `is invalid: ${kinds}`)
  for (const [name, kind] of kinds) {
    const within = `${prefix}rooms.${name}.`
    checkFunctions(kind, within)
    checkVersion(kind.version, within)
    if (kind.initialState === undefined) wrong(`${within}initialState`, 'is required in a kind of room')
    if (kind.previous !== undefined)
      wrong(`${within}previous`, 'belongs beside "rooms": pass the whole earlier application there')
  }
}

/** @param {any} options @param {string} prefix */
function checkFunctions(options, prefix) {
  const writes = writesOf(options, true, warnOnce)
  if ('problem' in writes) return wrong(`${prefix}mutations`, `cannot be used: ${writes.problem}`)
  const isMutating = Object.keys({ ...writes.mutations, ...writes.internalMutations }).length > 0
  const { methods = isMutating ? {} : undefined, reduce } = options
  if (methods === undefined)
    wrong(`${prefix}methods`, 'is required: an object of functions that return actions. Or pass "mutations"')
  if (typeof methods !== 'object' || methods === null)
    wrong(`${prefix}methods`, `must be an object of functions, not ${shown('methods', methods)}`)
  for (const [name, method] of Object.entries(methods)) {
    if (typeof method !== 'function')
      wrong(`${prefix}methods.${name}`, `must be a function, not ${shown(name, method)}`)
  }
  if (reduce === undefined && (!isMutating || needsReducer(options)))
    wrong(
      `${prefix}reduce`,
      'is required: a function that takes a state and an action, and returns the next state',
    )
  if (reduce !== undefined && typeof reduce !== 'function')
    wrong(`${prefix}reduce`, `must be a function, not ${shown('reduce', reduce)}`)
  for (const name of ['invariant', 'migrate']) {
    if (options[name] !== undefined && typeof options[name] !== 'function')
      wrong(prefix + name, `must be a function, not ${shown(name, options[name])}. ${IF_HELPER}`)
  }
  if (options.rooms !== undefined && typeof options.rooms !== 'boolean')
    wrong(
      `${prefix}rooms`,
      `must be true or false, or hold the kinds of a container that has no functions of its own. ${IF_HELPER}`,
    )
}

/** Whether an optional feature is turned off, as by `isProduction && '7d'`. @param {unknown} value */
const isOff = (value) => value === undefined || value === null || value === false

/** @param {any} options */
function checkSwitches(options) {
  for (const name of ['learner', 'audit', 'moved', 'check']) {
    if (options[name] !== undefined && typeof options[name] !== 'boolean')
      wrong(name, `must be true or false, not ${shown(name, options[name])}`)
  }
}

/** Rust parses the limit. @param {any} options */
function checkHistory({ history, disk }) {
  if (isOff(history)) return
  if (typeof history !== 'string')
    wrong(
      'history',
      `must be a limit such as '7d', '500MB' or '7d,2GB', not ${shown('history', history)}. ${IF_HELPER}`,
    )
  if (!disk) wrong('history', 'needs a data directory: pass "disk", too')
}

/** Describes the continuous backup for `options.rs`. @param {any} options */
function describeKeep({ keep, keepKeyFile, keepEvery, keepFor }) {
  const location = "'s3://BUCKET/PREFIX' or a directory"
  if (isOff(keep)) {
    if ([keepKeyFile, keepEvery, keepFor].some((value) => value !== undefined))
      wrong('keep', `is required with the other options of the backup: ${location}`)
    return undefined
  }
  // The value is not shown, because an object may hold credentials.
  if (typeof keep !== 'string') wrong('keep', `must be a string: ${location}. ${IF_HELPER}`)
  if (typeof keepKeyFile !== 'string')
    wrong(
      'keepKeyFile',
      'is required with "keep": the path of a file with the key, which `openssl rand -hex 32` generates',
    )
  const variables = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => name.startsWith('AWS_')),
  )
  return { location: keep, keyFile: keepKeyFile, every: keepEvery, period: keepFor, variables }
}

/** Warns of a node's options that its container has no use for. @param {any} options @param {{ hasRooms: boolean, hasEffects: boolean }} editions */
function checkUsed(options, editions) {
  for (const name of [...(editions.hasRooms ? [] : OF_ROOMS), ...(editions.hasEffects ? [] : OF_EFFECTS)]) {
    if (name === 'releaseEffects' && options.keep !== undefined) continue
    if (options[name] !== undefined)
      warnOnce(
        `"${name}" is ignored: the container has no "${OF_ROOMS.includes(name) ? 'rooms' : 'effects'}"`,
      )
  }
}

/** @param {any} options */
function checkId({ id }) {
  if (id === undefined) wrong('id', 'is required: a unique name for this node')
  if (typeof id !== 'string') wrong('id', `must be a string, not ${shown('id', id)}`)
}

/** @param {any} options */
function checked(options) {
  if (typeof options !== 'object' || options === null) {
    throw new TypeError(
      'conflux: an object of options is required: conflux({ id, clusterSize, channel, methods, reduce })',
    )
  }
  const { clusterSize, founders, learner, channel, disk } = options
  checkDisk(options)
  checkUnknown(options, [...OF_CONTAINER, ...OF_NODE], '')
  checkId(options)
  checkSwitches(options)
  if (clusterSize === undefined && founders === undefined && !learner)
    wrong('clusterSize', 'is required: the number of nodes in the cluster')
  if (clusterSize !== undefined && !Number.isSafeInteger(clusterSize)) {
    wrong('clusterSize', `must be a whole number, not ${shown('clusterSize', clusterSize)}`)
  }
  if (channel === undefined)
    wrong('channel', "is required: the transport between nodes, such as { name: 'memory' }")
  for (const name of ['moved', 'machine'])
    if (options[name] && !disk) wrong(name, 'needs a data directory: pass "disk", too')
  checkContainer(options, OF_NODE)
  checkNumbers(options)
  checkHistory(options)
  return withServer(options)
}

/** Returns the options with the effects of `server` among those of `runEffects`. @param {any} options */
function withServer(options) {
  const { runEffects = {}, effectTimeouts = {}, server: given } = options
  if (isOff(given)) {
    checkEffects('runEffects', runEffects, effectTimeouts)
    return given === undefined ? options : { ...options, server: undefined }
  }
  if (['effects', 'fetch', 'onFailure', 'default'].every((name) => given[name] === undefined))
    wrong(
      'server',
      `has neither "effects", "fetch" nor "onFailure": pass the exports of the server functions. ${IF_HELPER}`,
    )
  const server = checkedServer(given)
  checkEffects('runEffects', runEffects, {})
  const twice = Object.keys(server.effects).find((kind) => Object.hasOwn(runEffects, kind))
  if (twice !== undefined) wrong('runEffects', `has the kind "${twice}", and so has "server": remove one`)
  const merged = {
    ...options,
    server,
    runEffects: { ...runEffects, ...server.effects },
    effectTimeouts: { ...server.effectTimeouts, ...effectTimeouts },
  }
  checkEffects('runEffects', merged.runEffects, merged.effectTimeouts)
  return Object.keys(merged.runEffects).length > 0 ? merged : { ...options, server }
}

const OF_SIGNED = ['clusterKey', 'ca', 'insecure']

/** The options of each channel, besides `name`. @type {Record<string, string[]>} */
const OF_CHANNELS = {
  memory: ['channelName'],
  redis: ['connectionString', 'channelName', 'cert', 'key', ...OF_SIGNED],
  relay: ['url', 'token', ...OF_SIGNED],
  'socket.io': ['host', 'channel', 'token', ...OF_SIGNED],
  tcp: ['listen', 'peers', 'advertise', 'tls', 'clusterKey', 'insecure'],
}

/** @type {Record<string, (channel: any) => object>} */
const CHANNELS = {
  memory: ({ channelName = 'conflux' }) => ({ channelName }),
  redis({
    connectionString = process.env.REDIS_URL ?? 'redis://127.0.0.1',
    channelName = 'conflux',
    clusterKey,
    ca,
    cert,
    key,
    insecure,
  }) {
    const url = address('channel.connectionString', connectionString)
    if ((cert === undefined) !== (key === undefined))
      wrong('channel', 'has only one of "cert" and "key": pass both')
    // With `family=0`, other clients try IPv4 and IPv6, as conflux always does.
    const [other] =
      [...url.searchParams].find(
        ([name, value]) => name !== 'channel' && `${name}=${value}` !== 'family=0',
      ) ?? []
    if (other !== undefined)
      wrong(
        'channel.connectionString',
        `has the parameter "${other}", which conflux does not support: remove it`,
      )
    if (!/^[\w.:/-]{1,256}$/.test(channelName)) {
      wrong(
        'channel.channelName',
        `is ${shown('channelName', channelName)}; for Redis it may have letters, digits and _ . : / - only`,
      )
    }
    url.search = `channel=${channelName}`
    return { url: url.href, clusterKey, ca, identity: cert === undefined ? undefined : [cert, key], insecure }
  },
  relay: ({ url, clusterKey, token, ca, insecure }) => ({
    url: address('channel.url', url).href,
    clusterKey,
    token,
    ca,
    insecure,
  }),
  'socket.io'({ host, channel = 'conflux', ...more }) {
    const url = address('channel.host', host)
    url.protocol = /^(?:https|wss):$/.test(url.protocol) ? 'wss:' : 'ws:'
    url.pathname = `/${channel}`
    return { ...CHANNELS.relay({ url: url.href, ...more }), name: 'relay' }
  },
  tcp({ listen, peers, advertise, tls, clusterKey, insecure }) {
    if (typeof listen !== 'string')
      wrong('channel.listen', "is required: the address for other nodes, such as '127.0.0.1:7001'")
    return { listen, peers, advertise, tls, clusterKey, insecure }
  },
}

/** @param {string} name @param {any} text */
function address(name, text) {
  if (text === undefined) wrong(name, 'is required')
  return URL.canParse(text) ? new URL(text) : wrong(name, `is not a valid URL: ${shown(name, text)}`)
}

/** @param {any} channel */
function describeChannel(channel) {
  if (typeof channel !== 'object' || channel === null)
    wrong('channel', `must be an object, as in { name: 'memory' }, not ${shown('channel', channel)}`)
  const { name } = channel
  if (!Object.hasOwn(CHANNELS, String(name))) {
    wrong('channel.name', `is ${shown('name', name)}; the channels are ${Object.keys(CHANNELS).join(', ')}`)
  }
  const described = { name, ...CHANNELS[name](channel) }
  checkNames(`the channel ${name}`, channel, ['name', ...OF_CHANNELS[name]])
  return described
}

/**
 * What `options.rs` reads.
 *
 * @param {any} options
 * @param {object} program
 */
function describeOptions(options, program) {
  const {
    id,
    clusterSize,
    founders,
    channel,
    disk,
    moved,
    machine,
    electionTimeout,
    heartbeatInterval,
    timeout,
    requestIdTime,
    requestIdsMax,
  } = options
  const { runEffects = {}, effectTimeouts = {}, audit, history, forgetAfter, learner } = options
  return {
    id,
    clusterSize,
    founders,
    disk: disk || undefined,
    moved: Boolean(moved),
    machine,
    electionTimeout,
    heartbeatInterval,
    timeout,
    requestIdTime,
    requestIdsMax,
    program,
    effectKinds: Object.keys(runEffects),
    effectTimeouts: Object.entries(effectTimeouts),
    settings: Object.fromEntries(SETTINGS.map(({ name, key }) => [key, options[name]])),
    channel: describeChannel(channel),
    audit: audit === true || undefined,
    history: isOff(history) ? undefined : history,
    forgetAfter,
    learner,
    keep: describeKeep(options),
  }
}

/** How to continue with changed functions. */
const WAY_FORWARD =
  'To change the code, keep the old container unedited, give the new one a higher "version", and pass both: ' +
  'conflux({ ...next, previous: old }). See "Changing the code" in docs/guide/nodejs.md'

/** Replaces the program's flags in a message from Rust by this package's options. @param {string} text */
const withoutFlags = (text) =>
  text
    .replaceAll('run `conflux base --take-over`', 'call node.takeBase({ takeOver: true })')
    .replaceAll('run `conflux base`', 'call node.takeBase()')
    .replace('or webhook for them (`--effect`)', 'for them in `runEffects`')
    .replace(/`--([a-z-]+)(?: (\d+))?`/g, (whole, flag, value) => {
      const name =
        flag === 'audit' || flag === 'history'
          ? flag
          : SETTINGS.find((setting) => setting.flag === flag)?.name
      return name === undefined ? whole : `\`${name}${value === undefined ? '' : `: ${value}`}\``
    })

/** Replaces the names of options in a message from Rust by those of this package. @param {string} text */
const named = (text) =>
  withoutFlags(text)
    .replace('default_deadline', 'timeout')
    .replace(
      /^.*this program lacks the code \S+version\D+(\d+).*$/s,
      (_, version) =>
        `its data was written by other functions or another initial state (version ${version}), and is unchanged. ${WAY_FORWARD}`,
    )
    .replace(
      /start (it|both) with the (?:same source|version that the cluster runs)/,
      `start $1 with the same functions and initial state. ${WAY_FORWARD}`,
    )
    .replace(
      /stop the node and run `conflux restore [^`]+`/,
      'close the node and call conflux.restore with its options',
    )
    .replace('open it with `moved`', 'pass moved: true')
    .replace('see `Recovery::changed`', 'pass changed: true')
    .replace(
      /\b(?:cluster_size|election_timeout|heartbeat_interval|forget_after|keep_every|keep_for)\b/g,
      camelCase,
    )

module.exports = {
  OF_CONTAINER,
  OF_NODE,
  WAY_FORWARD,
  checkContainer,
  checkId,
  checkUsed,
  checked,
  describeKeep,
  describeOptions,
  named,
  warnOnce,
  withoutFlags,
}
