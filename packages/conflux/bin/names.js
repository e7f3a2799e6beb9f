'use strict'
// Restores the names of the functions and classes that esbuild has renamed to avoid a conflict.
//
// esbuild's option `keepNames` does not suit us. It makes each function call a helper, which slows down scripts, and breaks a function that is
// sent elsewhere as text. Here only the renamed ones change.

const { SourceMap } = require('node:module')
const { parse } = require('../cjs/acorn')

/** @typedef {{ start: number, end: number, before: string, after: string }} Insertion Text around a range. Only those of `bundle-lines.js` have a line break, so the others keep the lines of the source map. */

/** @param {{ start: number, end: number }} range @param {string} before @param {string} [after] @returns {Insertion} */
const around = ({ start, end }, before, after = '') => ({ start, end, before, after })

/**
 * Parses the output of esbuild.
 *
 * @param {string} code
 * @param {'esm' | 'cjs'} format
 * @param {any[]} [tokens] receives the tokens
 * @returns {any}
 */
const parsed = (code, format, tokens) =>
  parse(code, {
    ecmaVersion: 'latest',
    sourceType: format === 'esm' ? 'module' : 'commonjs',
    locations: true,
    onToken: tokens,
  })

/** Calls `visit` with each node of a syntax tree, and its parent. @param {any} tree @param {(node: any, parent: any) => void} visit */
function walk(tree, visit) {
  for (const open = [[tree, null]]; open.length > 0;) {
    const [node, parent] = /** @type {any[]} */ (open.pop())
    visit(node, parent)
    for (const key in node) {
      const value = node[key]
      if (typeof value !== 'object' || key === 'loc') continue
      for (const child of Array.isArray(value) ? value : [value])
        if (typeof child?.type === 'string') open.push([child, node])
    }
  }
}

/** Returns the names that a statement or a pattern declares. @param {any} node @returns {string[]} */
function declaredBy(node) {
  if (node?.type === 'Identifier') return [node.name]
  if (!/Declarat|Pattern|Import.*Specifier|^Property$|^RestElement$/.test(node?.type)) return []
  const parts =
    node.id ??
    node.declaration ??
    node.declarations ??
    node.specifiers ??
    node.local ??
    node.properties ??
    node.elements ??
    node.left ??
    node.value ??
    node.argument
  return [parts].flat().flatMap(declaredBy)
}

/** @param {string} code @param {Insertion[]} insertions */
function withInsertions(code, insertions) {
  // At one position, inner ranges end first, and then outer ones begin first.
  const outerFirst = insertions.toSorted((a, b) => b.end - b.start - (a.end - a.start))
  const texts = [
    ...outerFirst.toReversed().map(({ end, after }) => ({ at: end, text: after })),
    ...outerFirst.map(({ start, before }) => ({ at: start, text: before })),
  ].toSorted((a, b) => a.at - b.at)
  return (
    texts.map(({ at, text }, nth) => code.slice(texts[nth - 1]?.at ?? 0, at) + text).join('') +
    code.slice(texts.at(-1)?.at ?? 0)
  )
}

/** Returns the function that finds the name which an identifier has in the source, if that is another one. @param {any} map a source map with contents */
function originalNames(map) {
  const entries = new SourceMap(map)
  /** @type {Map<string, string[]>} */
  const lines = new Map()
  return (/** @type {any} */ { type, name, loc }) => {
    if (type !== 'Identifier' || !/^_|\d$|_default$/.test(name)) return undefined
    const {
      originalSource: file,
      originalLine,
      originalColumn,
    } = /** @type {any} */ (entries.findEntry(loc.start.line - 1, loc.start.column))
    if (!lines.has(file))
      lines.set(file, map.sourcesContent[map.sources.indexOf(file)]?.split(/\r\n?|[\n\u2028\u2029]/) ?? [])
    const original = /^[\p{ID_Continue}$]+/u.exec(
      lines.get(file)?.[originalLine]?.slice(originalColumn, originalColumn + 200) ?? '',
    )?.[0]
    if (original === name) return undefined
    if (/_default\d*$/.test(name) && (original === 'export' || original === 'default')) return 'default'
    return original !== undefined && new RegExp(`^_?${original.replaceAll('$', '\\$')}\\d*$`).test(name)
      ? original
      : undefined
  }
}

/** @param {string} target @param {string} name */
const naming = (target, name) =>
  `({}).constructor.defineProperty(${target}, "name", { value: ${JSON.stringify(name)}, configurable: true })`

/** Whether an expression gets the name of the variable that it is assigned to. @param {any} node */
const isAnonymous = (node) => /^(?:ArrowFunction|Function|Class)Expression$/.test(node?.type) && !node.id

/** Returns the insertions that restore the names. @param {any} tree @param {any} map a source map with contents */
function namesOf(tree, map) {
  const originalOf = originalNames(map)
  /** @type {Insertion[]} */
  const insertions = []
  walk(tree, (node, parent) => {
    const isAssignment =
      node.type === 'VariableDeclarator' ||
      node.type === 'AssignmentExpression' ||
      node.type === 'AssignmentPattern'
    const value = node.init ?? node.right
    if (isAssignment ? !isAnonymous(value) : !(node.id && /^(?:Function|Class)/.test(node.type))) return
    const name = originalOf(node.id ?? node.left)
    if (name === undefined) return
    if (isAssignment) {
      insertions.push(around(value, `({ [${JSON.stringify(name)}]: `, ` })[${JSON.stringify(name)}]`))
    } else if (node.type.startsWith('Class')) {
      const hasOwnName = node.body.body.some(
        (/** @type {any} */ member) => member.static && (member.key?.name ?? member.key?.value) === 'name',
      )
      if (!hasOwnName)
        insertions.push(
          around({ start: node.body.start + 1, end: node.body.end }, ` static { ${naming('this', name)}; }`),
        )
    } else if (node.type === 'FunctionExpression') {
      const [before, after] = naming('\0', name).split('\0')
      insertions.push(around(node, `(0, ${before}`, `${after})`))
    } else {
      // A declaration is hoisted, and so it may be used above.
      const statements = /** @type {any[]} */ (
        parent.type.startsWith('Export') ? tree.body : (parent.consequent ?? parent.body)
      )
      if (!Array.isArray(statements)) return
      insertions.push(
        around(
          { start: statements.find(({ directive }) => directive === undefined).start, end: tree.end },
          `${naming(node.id.name, name)}; `,
        ),
      )
    }
  })
  return insertions
}

module.exports = { around, declaredBy, namesOf, parsed, walk, withInsertions }
