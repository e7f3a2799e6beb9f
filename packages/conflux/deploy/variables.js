// Reads the .env files, for the deploy and for `conflux/env`. Node's own parser silently cuts some values.

import fs from 'node:fs'
import { refuse } from './report.js'
import { readText } from './text.js'

const EMPTY_LINE = /[ \t]*(?:#.*)?(?:\n|$)/y
const NAME = /[ \t]*(?:export[ \t]+)?([^\s=#]+)[ \t]*=/y

/** A value in quotes may have several lines, and no escapes. */
const QUOTED_VALUE = /[ \t]*(?:"([^"]*)"|'([^']*)'|`([^`]*)`)/y

/** Any other value ends at a comment, which must follow a space. */
const PLAIN_VALUE = /(?![ \t]*["'`])([^#\n]*)(?=\n|$|(?<=[ \t])#)/y

/**
 * Returns the variables of the project in the current directory, from the files that Vite reads in this mode.
 *
 * @param {string} mode
 * @returns {Record<string, string>}
 */
export function readVariables(mode) {
  // Later files take precedence.
  const files = ['.env', '.env.local', `.env.${mode}`, `.env.${mode}.local`].filter((file) =>
    fs.existsSync(file),
  )
  return Object.assign({}, ...files.map((file) => parseVariables(readText(file), file)))
}

/**
 * Returns the variables in the text of a file, with the values that Node would give them. Fails if Node would cut a value short.
 * No message quotes a value.
 *
 * @param {string} text @param {string} file for messages
 */
export function parseVariables(text, file) {
  /** @type {Record<string, string>} */
  const variables = {}
  let position = 0

  /** Consumes what a pattern matches at the position. @param {RegExp} pattern */
  function take(pattern) {
    pattern.lastIndex = position
    const match = pattern.exec(text)
    if (match !== null) position = pattern.lastIndex
    return match
  }

  function takeValue() {
    const quoted = take(QUOTED_VALUE)
    if (quoted === null) return take(PLAIN_VALUE)?.[1].trim()
    const [, inDoubleQuotes, inSingleQuotes, inBackticks] = quoted
    return inDoubleQuotes?.replaceAll(String.raw`\n`, '\n') ?? inSingleQuotes ?? inBackticks
  }

  while (position < text.length) {
    if (take(EMPTY_LINE) !== null) continue
    const place = `${file}:${text.slice(0, position).split('\n').length}`
    const name = take(NAME)?.[1] ?? refuse(`${place}: this line is not NAME=VALUE`)
    // A shell starts the node, and passes no other names on.
    if (!/^[A-Za-z_]\w*$/.test(name)) {
      refuse(
        `${place}: a name may have only letters, digits and underscores, and must not start with a digit`,
      )
    }
    const value = takeValue()
    if (value === undefined || take(EMPTY_LINE) === null) {
      refuse(
        `${place}: Node would cut the value of ${name} short at a # or a quote. Enclose it in a kind of quotes that it does not contain: ', " or \``,
      )
    }
    variables[name] = value
  }
  return variables
}
