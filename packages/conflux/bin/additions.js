'use strict'
// Finds what a bundle needs in order to behave in a script as it does in Node.
//
// The script runtime never changes its results, because stored scripts must replay. Whatever it lacks therefore becomes part of the bundle.

const fs = require('node:fs')
const path = require('node:path')
const { around, declaredBy, walk } = require('./names')

/** @typedef {import('./names').Insertion} Insertion */
/** @typedef {(node: any) => string} FileOf returns the source file of a node of the bundle's tree */

/** The globals that each file of `additions/` defines. `globals_lint.rs` has the same names. */
const GLOBALS = { encoding: ['TextEncoder', 'TextDecoder'], url: ['URL', 'URLSearchParams'] }

const GLOBAL_OBJECT = /^(?:globalThis|global|self|window)$/

/** Returns the text of an addition, as `scripts/build.js` has built it. @param {string} name */
const addition = (name) =>
  fs.readFileSync(path.join(__dirname, '..', 'cjs', 'additions', `${name}.js`), 'utf8')

/** Returns the keys of `GLOBALS` whose globals a bundle uses. esbuild lets no variable share the name of a global that is used. @param {any} tree */
function usedGlobals(tree) {
  const used = new Set()
  const declared = new Set()
  const properties = new Set()
  const names = new Set(Object.values(GLOBALS).flat())
  /** The properties of patterns that take the global object apart. */
  const isFromGlobal = new Set()
  walk(tree, (node, parent) => {
    if (GLOBAL_OBJECT.test(node.init?.name))
      node.id.properties?.forEach((/** @type {any} */ property) => isFromGlobal.add(property))
    if (node.type !== 'Identifier' || !names.has(node.name)) return
    if (parent.property === node && !parent.computed) {
      if (GLOBAL_OBJECT.test(parent.object.name)) properties.add(node.name)
    } else if (parent.key === node && isFromGlobal.has(parent)) properties.add(node.name)
    else if (parent.id === node || parent.params?.includes(node)) declared.add(node.name)
    else if (parent.key !== node || parent.shorthand) used.add(node.name)
  })
  const isUsed = (/** @type {string} */ name) =>
    properties.has(name) || (used.has(name) && !declared.has(name))
  const needsUrl = GLOBALS.url.some(isUsed)
  // The parser of URLs encodes text.
  return [...(needsUrl || GLOBALS.encoding.some(isUsed) ? ['encoding'] : []), ...(needsUrl ? ['url'] : [])]
}

/** @param {any} node @returns {boolean} */
const isPlain = ({ type, object, computed }) =>
  type === 'Identifier' || (type === 'MemberExpression' && !computed && isPlain(object))

/** Returns the variable at the start of `a.b.c`. @param {any} node @returns {string} */
const rootOf = (node) => (node.type === 'Identifier' ? node.name : rootOf(node.object))

/** Returns the calls in a statement that only configure something, as `dayjs.extend(utc)` does: they get plain values, and their result is unused. @param {any} statement @returns {any[]} */
function plainCalls(statement) {
  if (statement.type === 'BlockStatement' || statement.type.startsWith('For'))
    return [statement.body].flat().flatMap(plainCalls)
  const call = statement.expression
  return call?.type === 'CallExpression' && [call.callee, ...call.arguments].every(isPlain) ? [call] : []
}

/**
 * Returns the insertions that mark the code with which packages load, or none if no package needs that. See `additions/packages.js`.
 *
 * @param {any} tree @param {string} code @param {(node: any) => boolean} isOfPackage
 */
function packageMarks(tree, code, isOfPackage) {
  /** @type {any[]} */
  const statements = tree.body.filter(
    (/** @type {any} */ statement) => !/^(?:Export|Import)/.test(statement.type),
  )
  const ofPackages = new Set(statements.filter(isOfPackage))
  /** @type {Insertion[]} */
  const marks = []
  let isNeeded = false
  for (const [nth, statement] of statements.entries()) {
    if (!ofPackages.has(statement)) continue
    isNeeded ||= /\bglobalThis\b|\bDate\d*\.now\b|\bnew Date\d*\(\)/.test(
      code.slice(statement.start, statement.end),
    )
    if (!ofPackages.has(statements[nth - 1])) marks.push(around(statement, '__conflux_packages.enter(); '))
    if (!ofPackages.has(statements[nth + 1]))
      marks.push(around(statement, '', ' __conflux_packages.leave();'))
    // A file that is required loads later, when this function is called.
    const wrapper = statement.declarations?.[0].init
    if (/^__(?:commonJS|esm)$/.test(wrapper?.callee?.name))
      marks.push(around(wrapper, '__conflux_packages.loading(', ')'))
    walk(statement, ({ id, init }) => {
      // lodash times its own calls, also in `curry` and `partial`, only to decide whether its functions get a readable `toString`.
      if (/^nativeNow\d*$/.test(id?.name) && init?.property?.name === 'now')
        marks.push(around(init, '(() => 0) ?? '))
    })
  }
  const ownStatements = statements.filter((statement) => !ofPackages.has(statement))
  // esbuild declares what CommonJS exports in the file that imports it.
  const own = new Set(ownStatements.flatMap(declaredBy).filter((name) => !name.startsWith('import_')))
  const theirs = new Set(statements.flatMap(declaredBy).filter((name) => !own.has(name)))
  for (const call of ownStatements.flatMap(plainCalls)) {
    // An argument of the application's own could be a function that reads the clock.
    const isTheirs =
      theirs.has(rootOf(call.callee)) &&
      call.arguments.every((/** @type {any} */ argument) => !own.has(rootOf(argument)))
    if (isTheirs) marks.push(around(call, '__conflux_packages.loading(() => ', ')()'))
  }
  return isNeeded ? marks : []
}

/** These packages write `new Date()` only for an object whose time they then overwrite. */
const HAS_SCRATCH_DATES = /^node_modules\/(?:@date-fns\/tz|@js-temporal\/polyfill)\//

/**
 * Returns the insertions that remove the needless reads of the clock from libraries for time zones, so that reducers and views can use them.
 *
 * @param {any} tree
 * @param {FileOf} fileOf
 */
function zoneMarks(tree, fileOf) {
  /** @type {Insertion[]} */
  const marks = []
  walk(tree, (node) => {
    const hasNoArguments = node.arguments?.length === 0
    if (hasNoArguments && node.callee.name === 'Date' && HAS_SCRATCH_DATES.test(fileOf(node)))
      marks.push(around(node, '(new Date(0) ?? ', ')'))

    // `TZDate` extends `Date`, and sets its own time after this call.
    if (
      hasNoArguments &&
      node.callee.type === 'Super' &&
      fileOf(node).startsWith('node_modules/@date-fns/tz/')
    )
      marks.push(around(node, '(super(0) ?? ', ')'))

    // Luxon reads the clock once for a first guess of offsets, and keeps the value. A reducer would succeed on the leader, whose method
    // has filled that cache, and stop the followers.
    const isGuess = /^zoneOffsetTs\d*$/.test(node.left?.name) && node.right.callee?.property?.name === 'now'
    if (isGuess && fileOf(node).startsWith('node_modules/luxon/')) marks.push(around(node.right, '0 ?? '))
  })
  return marks
}

/** A `crypto` with the random numbers of the context, which only a mutation or a method has. */
const CRYPTO_OF_CONTEXT =
  '{ getRandomValues(list) { list.set(list.map(() => Math.random() * 2 ** 32)); return list } }'

/**
 * Returns the insertions that let Yjs load. Its package lib0 reads `crypto` while it loads, and takes the ids of documents from it.
 * All other code still has no `crypto`, because it may need secrets. The ciphers of lib0 fail, since they need `subtle`.
 *
 * @param {any} tree
 * @param {FileOf} fileOf
 */
function yjsMarks(tree, fileOf) {
  /** @type {Insertion[]} */
  const marks = []
  walk(tree, (node) => {
    if (node.name === 'crypto' && /^node_modules\/lib0\/(?:dist\/)?webcrypto\.c?js$/.test(fileOf(node)))
      marks.push(around(node, `(typeof crypto === "undefined" ? ${CRYPTO_OF_CONTEXT} : `, ')'))
  })
  return marks
}

/**
 * Returns the text that goes in front of a bundle, and the insertions into it.
 *
 * @param {any} tree @param {string} code
 * @param {{ fileOf: FileOf, hasZones: boolean }} bundle `hasZones` is whether any file imports `conflux/zones`
 */
function additionsTo(tree, code, { fileOf, hasZones }) {
  const insertions = packageMarks(tree, code, (node) => fileOf(node).startsWith('node_modules/'))
  const names = [
    ...usedGlobals(tree),
    ...(/[."]localeCompare\b/.test(code) ? ['collation'] : []),
    ...(hasZones ? ['zones'] : []),
    ...(insertions.length > 0 ? ['packages'] : []),
  ]
  if (hasZones) insertions.push(...zoneMarks(tree, fileOf))
  insertions.push(...yjsMarks(tree, fileOf))
  return { front: names.map(addition).join(''), insertions }
}

module.exports = { GLOBALS, additionsTo }
