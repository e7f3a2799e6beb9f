'use strict'
// Starts a new cluster of one node from a backup, or from the data of one node. No node may have the directory open.

const { hasKinds } = require('../cjs/exports')
const { Editions } = require('./editions')
const { failure, wrong } = require('./error')
const { OF_NODE, checkContainer, checkId } = require('./options')
const { realm } = require('./realm')
const { Replica } = require('./replica')

/** @param {any} options @param {string} name of the function @param {string[]} own its options, besides those of a node */
async function startCluster(options, name, own) {
  if (typeof options !== 'object' || options === null) throw new TypeError(`conflux: ${name} takes the options of a node`)
  checkContainer(options, [...OF_NODE, ...own])
  checkId(options)
  const { id, disk, machine } = options
  if (typeof disk !== 'string') wrong('disk', 'is required: the data directory of the node')
  const backup = own.includes('backup') ? options.backup : undefined
  if (own.includes('backup') && typeof backup !== 'string') wrong('backup', 'is required: the path of a file that node.backup() wrote')
  const [moved, changed, ignoreActions, dryRun] = ['moved', 'changed', 'ignoreActions', 'dryRun'].map((flag) => Boolean(options[flag]))
  if (backup !== undefined && dryRun) wrong('dryRun', 'is an option of recover only: restore writes to an empty directory')
  // Only `previous` knows the earlier version of each kind.
  const editions = new Editions(options, changed && !hasKinds(options))
  /** @type {string | undefined} */
  let cause
  const replica = new Replica(editions, { id, checks: false, isChanged: changed, onFailure: (why) => { cause = why } })
  try {
    return await realm.recover(replica, { program: editions.describe(), id, disk, machine, backup, moved, changed, ignoreActions, dryRun })
  } catch (error) {
    throw cause === undefined ? error : failure('not_possible', `nothing was changed: ${cause}`)
  }
}

/** @param {any} options */
const restore = (options) => startCluster(options, 'restore', ['backup', 'changed'])

/** @param {any} options */
const recover = (options) => startCluster(options, 'recover', ['changed', 'ignoreActions', 'dryRun'])

module.exports = { recover, restore }
