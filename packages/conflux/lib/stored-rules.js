'use strict'
// The rules by which earlier releases reduced actions and named their code. Nodes inside Node replay stored logs by them, so no result
// of this file may change.

const { produce } = require('immer')
const { returnedState } = require('../cjs/draft')
const { TooHeavy, Unfit, isObject } = require('../cjs/values')
const { textOf } = require('./error')

/** @typedef {InstanceType<typeof import('./container').Container>} Container */

/**
 * @typedef {object} StoredRules
 * @property {(container: Container) => string} codeOf returns the text that stands for the functions in a digest
 * @property {(state: any, reduce: (state: any) => any) => any} reduced returns the state to which a reducer leads
 */

/** The messages with which V8 refuses a write to a frozen value. The error has no code. */
const FROZEN_WRITE = /read.only|not extensible|Cannot delete property/

/**
 * The package's first release ran a reducer on the frozen state, and if a write to that threw, on a draft of Immer.
 *
 * @type {StoredRules}
 */
const FIRST_RULES = {
  codeOf: (container) => container.firstCode,
  reduced(state, reduce) {
    let returned
    try {
      returned = reduce(state)
    } catch (error) {
      if (!isObject(state) || !FROZEN_WRITE.test(textOf(error, 'message'))) throw error
      returned = produce(state, reduce)
    }
    return returned === undefined && isObject(state) ? state : returnedState(returned, state)
  },
}

/** Returns the earlier rules under which a container may have written a log. The first release had no rooms and no mutations. @param {Container} container */
const storedRulesOf = ({ hasRooms, hasMutations }) => (hasRooms || hasMutations ? [] : [FIRST_RULES])

/**
 * Returns the text that stood for a container's functions in the first release. The present text includes it.
 *
 * @param {string | undefined} code the option of this name @param {Record<string, Function>} methods @param {Function} reduce
 */
function firstCodeOf(code, methods, reduce) {
  if (code !== undefined && code !== null) return String(code)
  const lines = Object.entries(methods).map(([name, method]) => `${name}: ${method}`)
  return [...lines, String(reduce)].join('\n')
}

/** Whether internal methods are part of a container's code. Version 2.1.0 ignored them without views or effects. @param {Container} container @returns {boolean} */
const countsInternal = ({ obstacleToUsers, hooks, hasMutations }) =>
  obstacleToUsers === undefined || hooks.effects !== undefined || hasMutations

/**
 * Runs a recipe on Immer's own draft, whose results earlier releases have committed. Returns `undefined` if that fails.
 *
 * @param {any} state @param {(draft: any) => any} recipe
 */
function reducedByImmer(state, recipe) {
  try {
    return returnedState(produce(state, recipe), state)
  } catch (error) {
    if (error instanceof Unfit || error instanceof TooHeavy) throw error
    return undefined
  }
}

module.exports = { countsInternal, firstCodeOf, reducedByImmer, storedRulesOf }
