'use strict'
// The development check of the leader. It runs reducers again as on another machine, checks the invariant, and reports costly copies.

const { performance } = require('node:perf_hooks')
const { MESSAGES } = require('../cjs/call-rules')
const { copies, inside, isObject } = require('../cjs/values')
const { Broken } = require('./container')
const { warnOnce } = require('./options')
const { atAnotherTime, inOtherPlaces } = require('./other-world')

/** The check takes this share of the reducers' time at most, after this many milliseconds in which it checks everything. */
const SHARE = 0.25
const MS_MIN = 50

/** A copy of this many entries is reported once this many actions have made it, and each took this long. */
const COPY_SIZE = 10_000
const COPY_COUNT = 3
const COPY_MS = 2

/** Describes the first difference of two values, or returns `null`. @param {any} one @param {any} other @param {string} path @returns {string | null} */
function difference(one, other, path) {
  if (Object.is(one, other)) return null
  if (!isObject(one) || !isObject(other) || Array.isArray(one) !== Array.isArray(other)) {
    return `${path} is ${shown(one)}, then ${shown(other)}`
  }
  for (const name of new Set([...Object.keys(one), ...Object.keys(other)])) {
    if (one[name] === other[name]) continue
    const found = difference(
      one[name],
      other[name],
      Array.isArray(one) ? `${path}[${name}]` : inside(path, name),
    )
    if (found !== null) return found
  }
  return null
}

/** @param {any} first @param {() => any} run */
function differenceFrom(first, run) {
  try {
    return difference(first, run(), 'state')
  } catch (error) {
    if (!(error instanceof Broken)) throw error
    return error.message
  }
}

/** @param {unknown} value */
function shown(value) {
  const text = value === undefined ? 'not there' : (JSON.stringify(value) ?? 'not there')
  return text.length > 80 ? `${text.slice(0, 80)}…` : text
}

/** @param {any} state */
const kindOf = (state) =>
  Array.isArray(state)
    ? 'an array'
    : state === null
      ? 'null'
      : typeof state === 'object'
        ? 'an object'
        : `a ${typeof state}`

class Check {
  #id
  #reducedMs = 0
  #checkedMs = 0
  #costlyCopies = 0
  /** The kinds of problems that were reported. @type {Set<string>} */
  #reported = new Set()

  /** @param {string} id the node's */
  constructor(id) {
    this.#id = id
  }

  /** Runs a function again at another time, and describes how its result differs; `null` if it does not. @param {() => any} run @param {any} first */
  static rerun(run, first) {
    return atAnotherTime(() => differenceFrom(first, run))
  }

  /** Throws `Broken` if a method that returned nothing tried to change the state. @param {string} name @param {any} state @param {() => any} run */
  method(name, state, run) {
    const change = this.#within(() => difference(state, run(), 'state'))
    if (change)
      throw new Broken(
        `${name} changed the state, which is frozen (${change}): return an action, and change the state in reduce`,
      )
  }

  /**
   * Returns the result of a reducer. Throws `Broken` if nodes would diverge.
   *
   * @param {InstanceType<typeof import('./editions').Edition>} edition @param {any} before @param {() => any} run @param {string} when
   */
  reducer(edition, before, run, when) {
    copies.largest = 0
    const begun = performance.now()
    const next = run()
    const ms = performance.now() - begun
    this.#reducedMs += ms
    this.#checkCost(ms)
    const old = kindOf(before)
    const kind = kindOf(next)
    if (old !== kind && old !== 'null' && kind !== 'null') {
      this.#report(
        'kind',
        `the state of node ${this.#id} was ${old}, and reduce turned it into ${kind}. Does it return a part of the state?`,
      )
    }
    this.#within(() => {
      this.#checkPurity(run, next)
      this.invariant(edition.container, edition.completed(next), when)
    })
    return next
  }

  /**
   * Checks the state to which the patch of a mutation has led. Throws `Broken` unless it is the state that the mutation has `left`.
   *
   * @param {InstanceType<typeof import('./editions').Edition>} edition @param {string} name @param {any} left @param {any} next
   */
  mutation(edition, name, left, next) {
    this.#within(() => {
      const state = edition.completed(next)
      const isComparable = left !== undefined && edition.missing.length === 0
      if (isComparable && JSON.stringify(left) !== JSON.stringify(state))
        throw new Broken(`${name} ${MESSAGES.wrongPatch()}`)
      this.invariant(edition.container, state, `after the mutation ${name}`)
    })
  }

  /** Reports the first state that breaks the invariant. @param {InstanceType<typeof import('./container').Container>} container @param {any} state @param {string} when */
  invariant(container, state, when) {
    const violation = container.violation(state)
    if (violation !== '') this.#report('invariant', `the invariant does not hold ${when}: ${violation}`)
  }

  /** @param {() => any} run @param {any} next */
  #checkPurity(run, next) {
    const elsewhere = inOtherPlaces(() => differenceFrom(next, run))
    if (elsewhere === null) return
    const found = Check.rerun(run, next)
    if (found !== null) {
      throw new Broken(
        `reduce returned a different state when it was run again (${found}): it may depend only on the state, the action, ` +
          'and the time and randomness in its third argument',
      )
    }
    // Only a warning: the call is correct as long as all machines have the same settings.
    this.#report(
      'place',
      `reduce depends on the time zone or the locale (${elsewhere}), so nodes on other machines would diverge. ` +
        'Use the UTC methods of Date, and pass a locale to localeCompare and toLocaleString',
    )
  }

  /** @param {number} ms */
  #checkCost(ms) {
    if (copies.largest < COPY_SIZE || ms < COPY_MS || (this.#costlyCopies += 1) < COPY_COUNT) return
    this.#report(
      'cost',
      `reduce took ${ms.toFixed(0)} ms, because Node copies all ${copies.largest} entries of ${copies.path} to change one. ` +
        'Change it in place and split it into groups, as in state.groups[id % 256][id], or run the container with `conflux node`, ' +
        'where the cost does not grow',
    )
  }

  /** @param {string} kind @param {string} text */
  #report(kind, text) {
    if (!this.#reported.has(kind)) warnOnce(text)
    this.#reported.add(kind)
  }

  /** Runs a check, unless checks have taken too much time. @template R @param {() => R} check */
  #within(check) {
    if (this.#checkedMs > MS_MIN + this.#reducedMs * SHARE) return undefined
    const begun = performance.now()
    try {
      return check()
    } finally {
      this.#checkedMs += performance.now() - begun
    }
  }
}

module.exports = { Check }
