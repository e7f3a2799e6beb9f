'use strict'
// Restores the names of the functions and classes that esbuild has renamed to avoid a conflict.
//
// esbuild's option `keepNames` does not suit us. It makes each function call a helper, which slows down scripts, and breaks a function that is
// sent elsewhere as text. Here only the renamed ones change.

const { SourceMap } = require('node:module')
const { parse } = require('acorn')

/** @typedef {[position: number, text: string]} Insertion It has no line break, so the source map keeps its lines. */

/** Parses the output of esbuild. @param {string} code @param {'esm' | 'cjs'} format @returns {any} */
const parsed = (code, format) => parse(code, { ecmaVersion: 'latest', sourceType: format === 'esm' ? 'module' : 'commonjs', locations: true })

/** Calls `visit` with each node of a syntax tree, and its parent. @param {any} tree @param {(node: any, parent: any) => void} visit */
function walk(tree, visit) {
  for (const open = [[tree, null]]; open.length > 0;) {
    const [node, parent] = /** @type {any[]} */ (open.pop())
    visit(node, parent)
    for (const key in node) {
      const value = node[key]
      if (typeof value !== 'object' || key === 'loc') continue
      for (const child of Array.isArray(value) ? value : [value]) if (typeof child?.type === 'string') open.push([child, node])
    }
  }
}

/** @param {string} code @param {Insertion[]} insertions */
function withInsertions(code, insertions) {
  const sorted = insertions.toSorted(([a], [b]) => a - b)
  return sorted.map(([position, text], nth) => code.slice(sorted[nth - 1]?.[0] ?? 0, position) + text).join('') + code.slice(sorted.at(-1)?.[0] ?? 0)
}

/** Returns the function that finds the name which an identifier has in the source, if that is another one. @param {any} map a source map with contents */
function originalNames(map) {
  const [entries, lines] = [new SourceMap(map), /** @type {Map<string, string[]>} */ (new Map())]
  return (/** @type {any} */ { type, name, loc }) => {
    if (type !== 'Identifier' || !/^_|\d$|_default$/.test(name)) return undefined
    const { originalSource: file, originalLine, originalColumn } = /** @type {any} */ (entries.findEntry(loc.start.line - 1, loc.start.column))
    if (!lines.has(file)) lines.set(file, map.sourcesContent[map.sources.indexOf(file)]?.split(/\r\n?|[\n\u2028\u2029]/) ?? [])
    const original = /^[\p{ID_Continue}$]+/u.exec(lines.get(file)?.[originalLine]?.slice(originalColumn, originalColumn + 200) ?? '')?.[0]
    if (original === name) return undefined
    if (/_default\d*$/.test(name) && (original === 'export' || original === 'default')) return 'default'
    return original !== undefined && new RegExp(`^_?${original.replaceAll('$', '\\$')}\\d*$`).test(name) ? original : undefined
  }
}

/** @param {string} target @param {string} name */
const naming = (target, name) => `({}).constructor.defineProperty(${target}, "name", { value: ${JSON.stringify(name)}, configurable: true })`

/** Whether an expression gets the name of the variable that it is assigned to. @param {any} node */
const isAnonymous = (node) => /^(?:ArrowFunction|Function|Class)Expression$/.test(node?.type) && !node.id

/** Returns the insertions that restore the names. @param {any} tree @param {any} map a source map with contents */
function namesOf(tree, map) {
  const originalOf = originalNames(map)
  /** @type {Insertion[]} */
  const insertions = []
  walk(tree, (node, parent) => {
    const isAssignment = node.type === 'VariableDeclarator' || node.type === 'AssignmentExpression' || node.type === 'AssignmentPattern'
    const value = node.init ?? node.right
    if (isAssignment ? !isAnonymous(value) : !(node.id && /^(?:Function|Class)/.test(node.type))) return
    const name = originalOf(node.id ?? node.left)
    if (name === undefined) return
    if (isAssignment) {
      insertions.push([value.start, `({ [${JSON.stringify(name)}]: `], [value.end, ` })[${JSON.stringify(name)}]`])
    } else if (node.type.startsWith('Class')) {
      const hasOwnName = node.body.body.some((/** @type {any} */ member) => member.static && member.key?.name === 'name')
      if (!hasOwnName) insertions.push([node.body.start + 1, ` static { ${naming('this', name)}; }`])
    } else if (node.type === 'FunctionExpression') {
      const [before, after] = naming('\0', name).split('\0')
      insertions.push([node.start, `(0, ${before}`], [node.end, `${after})`])
    } else {
      // A declaration is hoisted, and so it may be used above.
      const statements = /** @type {any[]} */ (parent.type.startsWith('Export') ? tree.body : parent.consequent ?? parent.body)
      if (Array.isArray(statements)) insertions.push([statements.find(({ directive }) => directive === undefined).start, `${naming(node.id.name, name)}; `])
    }
  })
  return insertions
}

module.exports = { namesOf, parsed, walk, withInsertions }
