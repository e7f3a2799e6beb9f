'use strict'
// The features that only a script has. Their lookups run in the thread of the leader, and a node inside Node runs calls in another one.

const { declares } = require('../cjs/exports')

/** Returns the message that refuses a feature. @param {string} feature */
const needsScript = (feature) =>
  `${feature} does not work inside Node: run the container as a script, as \`conflux node\` and start('app.js') do`

/** Returns a function of the context that fails the call. @param {string} name @returns {() => never} */
const refusing = (name) => () => {
  throw new TypeError(needsScript(name))
}

/** @type {Record<'find' | 'count' | 'each', () => never>} */
const REFUSED = { find: refusing('find'), count: refusing('count'), each: refusing('each') }

/**
 * Refuses the exports that guard the state. No call would reveal that they are ignored.
 *
 * @param {any} source @param {(text: string) => void} refuse
 */
function refuseGuards(source, refuse) {
  if (source.beforeMutation !== undefined) refuse(needsScript('"beforeMutation"'))
  if (!declares(source, 'tables')) return
  for (const [name, table] of Object.entries(source.tables)) {
    const { unique } = table ?? {}
    const isEmpty = unique === undefined || unique === null || unique.length === 0
    if (!isEmpty) refuse(needsScript(`"unique" of the table ${JSON.stringify(name)}`))
  }
}

module.exports = { REFUSED, needsScript, refuseGuards }
