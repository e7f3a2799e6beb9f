'use strict'
// Starts a new cluster of one node from a backup or from the data of one node, and reads the continuous backup. No node may have the directory open.

const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { hasKinds } = require('../cjs/exports')
const { Editions } = require('./editions')
const { failure, shown, wrong } = require('./error')
const { OF_NODE, checkContainer, checkId, describeKeep } = require('./options')
const { realm } = require('./realm')
const { Replica } = require('./replica')

/** @param {any} options @param {string} name of the function @param {string[]} own its options, besides those of a node */
function check(options, name, own) {
  if (typeof options !== 'object' || options === null)
    throw new TypeError(`conflux: ${name} takes the options of a node`)
  checkContainer(options, [...OF_NODE, ...own])
}

/** @param {any} options */
function checkDirectory(options) {
  checkId(options)
  if (typeof options.disk !== 'string') wrong('disk', 'is required: the data directory of the node')
}

/** Runs a request of `recovery.rs`. @param {any} options @param {{ backup?: string, kept?: object }} source */
async function run(options, source) {
  const { id = 'reader', disk = '', machine } = options
  const flags = ['moved', 'changed', 'force', 'ignoreActions', 'dryRun']
  const [moved, changed, force, ignoreActions, dryRun] = flags.map((flag) => Boolean(options[flag]))
  // Only `previous` knows the earlier version of each kind.
  const editions = new Editions(options, changed && !hasKinds(options))
  /** @type {string | undefined} */
  let cause
  const replica = new Replica(editions, {
    id,
    checks: false,
    isChanged: changed,
    onFailure: (why) => {
      cause = why
    },
  })
  try {
    return await realm.recover(replica, {
      program: editions.describe(),
      id,
      disk,
      machine,
      moved,
      changed,
      force,
      ignoreActions,
      dryRun,
      ...source,
    })
  } catch (error) {
    throw cause === undefined ? error : failure('not_possible', `nothing was changed: ${cause}`)
  }
}

/** Returns the rooms that the options name, or `undefined` for at most one room. @param {unknown} prefix @param {unknown} room */
function scopeOf(prefix, room) {
  const [prefixes, rooms] = Object.entries({ prefix, room }).map(([name, value = []]) => {
    const list = [value].flat()
    if (list.some((item) => typeof item !== 'string'))
      wrong(name, `must be a string or an array of strings, not ${shown(name, value)}`)
    return list
  })
  return prefix === undefined && !Array.isArray(room) ? undefined : { prefixes, rooms }
}

/** Reads the continuous backup with a scratch directory in `parent`. @param {any} options @param {string} task @param {string} parent */
async function readKept(options, task, parent) {
  const keep = describeKeep(options) ?? wrong('keep', 'is required: the location of the continuous backup')
  if (options.changed)
    wrong('changed', 'does not apply to a continuous backup: pass the code that ran then as "previous"')
  const { time, index, room, prefix, output, all } = options
  if (index !== undefined && !(Number.isSafeInteger(index) && index >= 0))
    wrong('index', `must be a whole number that is not negative, not ${shown('index', index)}`)
  if (index !== undefined && time !== undefined) wrong('index', 'cannot be combined with "time"')
  const scope = scopeOf(prefix, room)
  if (output !== undefined && (typeof output !== 'string' || scope === undefined))
    wrong('output', 'must be the path of a new file, and needs "prefix" or an array in "room"')
  const date = typeof time === 'number' || time instanceof Date ? new Date(time).toJSON() : time
  if (date !== undefined && typeof date !== 'string')
    wrong(
      'time',
      `must be a Date, milliseconds since 1970, or an age such as '24h', not ${shown('time', time)}`,
    )
  const scratch = fs.mkdtempSync(path.join(options.scratch ?? parent, 'conflux-scratch-'))
  try {
    return await run(options, {
      kept: {
        keep,
        task,
        time: date,
        index,
        room: scope ? undefined : room,
        scope,
        output,
        all: Boolean(all),
        scratch,
      },
    })
  } finally {
    fs.rmSync(scratch, { recursive: true, force: true })
  }
}

/** @param {any} options */
async function restore(options) {
  check(options, 'restore', ['backup', 'changed', 'force', 'time', 'index', 'scratch'])
  checkDirectory(options)
  if (options.dryRun) wrong('dryRun', 'is an option of recover only: restore writes to an empty directory')
  if (options.backup === undefined && options.keep !== undefined) {
    const parent = path.dirname(path.resolve(options.disk))
    return readKept(
      options,
      'restore',
      await fs.promises.access(parent, fs.constants.W_OK).then(() => parent, os.tmpdir),
    )
  }
  if (typeof options.backup !== 'string')
    wrong(
      'backup',
      'is required: the path of a file that node.backup() wrote. For a continuous backup, pass "keep"',
    )
  for (const name of ['time', 'index']) {
    if (options[name] !== undefined)
      wrong(name, `applies only to a continuous backup: remove "backup" or "${name}"`)
  }
  return run(options, { backup: options.backup })
}

/** @param {any} options */
async function recover(options) {
  check(options, 'recover', ['changed', 'force', 'ignoreActions', 'dryRun'])
  checkDirectory(options)
  return run(options, {})
}

/** @param {any} options */
async function readBackup(options) {
  check(options, 'readBackup', ['time', 'index', 'room', 'prefix', 'output', 'scratch'])
  return readKept(options, 'readBackup', os.tmpdir())
}

/** @param {any} options */
async function verifyBackup(options) {
  check(options, 'verifyBackup', ['all', 'scratch'])
  return readKept(options, 'verifyBackup', os.tmpdir())
}

module.exports = { readBackup, recover, restore, verifyBackup }
