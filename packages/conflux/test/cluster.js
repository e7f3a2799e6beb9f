'use strict'
// What the tests share: clusters in this process, and an end for all of them.

const { after } = require('node:test')
const conflux = require('..')
const { words } = require('./words')
require('./open-http')

/** @type {{ close: () => Promise<unknown> }[]} */
const open = []
let clusters = 0

after(() => Promise.all(open.map((node) => node.close())))

/** A node that is closed when the tests are over. @param {any} options @returns {any} */
function opened(options) {
  const node = conflux(options)
  open.push(node)
  return node
}

/** Nodes of one cluster, which is no other test's. @param {any} options @param {string[]} [ids] */
function cluster(options, ids = ['a', 'b', 'c']) {
  clusters += 1
  const channel = { name: 'memory', channelName: `test ${clusters}` }
  return ids.map((id) => opened({ id, clusterSize: ids.length, channel, ...options }))
}

module.exports = { cluster, opened, words }
