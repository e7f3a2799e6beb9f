'use strict'
// The node of `conflux/testing` for a script. The program loads and runs the file, as it does in production. `test_node.rs` is the other side.

const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { createInterface } = require('node:readline')
const { failure } = require('./error')
const { built, programEnvironment } = require('./native')
const { connectToNode } = require('./server')

/** @param {string} file @param {import('./testing').Settings} settings @returns {Promise<import('./testing').TestNode>} */
async function openScript(file, { time, seed, effectFunction }) {
  const program = built(process.platform === 'win32' ? 'conflux.exe' : 'conflux')
  const child = spawn(program, ['test-node', '--', file, String(time), String(seed)], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: programEnvironment(),
  })
  const closed = once(child, 'close')
  /** The lines of the log until the script has loaded. They explain a failure. @type {string[] | undefined} */
  let early = []
  createInterface(child.stderr).on('line', (line) =>
    early === undefined ? console.log('%s', line) : early.push(line),
  )
  const [invitation] = await Promise.race([once(createInterface(child.stdout), 'line'), closed])
  if (typeof invitation !== 'string')
    throw failure('invalid', early.join('\n') || `the program ended with ${invitation ?? child.signalCode}`)
  for (const line of early) console.log('%s', line)
  early = undefined
  const { operator, serve } = connectToNode(invitation, () => {})
  serve({ effects: {}, effectTimeouts: {}, fetch: undefined, routes: {}, effectFunction })
  return {
    operator,
    advanceClock: (ms) => operator.run({ verb: 'advance', ms }),
    async close() {
      child.kill('SIGKILL')
      await closed
    },
  }
}

module.exports = { openScript }
