// Generates the table of routes in the HTTP reference from the OpenAPI description, and compares it with the committed page.

import path from 'node:path'
import { read } from '../packages/conflux/scripts/markdown.js'

/** @typedef {{ summary: string, 'x-role'?: string, 'x-manual'?: string }} Operation */

export const ROUTES_PAGE = 'docs/reference/http.md'

const DESCRIPTION = 'crates/http/openapi.json'

const HEAD = '| route | role | purpose |\n|-|-|-|\n'

/** @param {string} method @param {string} route @param {Operation} operation */
function row(method, route, { summary, 'x-role': role = 'none', 'x-manual': manual }) {
  const purpose = manual ? `[${summary}](${linkTo(manual)})` : summary
  return `| \`${method.toUpperCase()} ${route}\` | ${role} | ${purpose} |\n`
}

/** Returns the link from the page to `target`, which is relative to `docs`. @param {string} target */
function linkTo(target) {
  const link = path.posix.relative(path.posix.dirname(ROUTES_PAGE), `docs/${target}`)
  return link.replace(/^http\.md#/, '#')
}

/** Returns the page with a current table of routes. The rest of the page is written by hand. */
export function generateRoutes() {
  /** @type {{ paths: Record<string, Record<string, Operation>> }} */
  const { paths } = JSON.parse(read(DESCRIPTION))
  const rows = Object.entries(paths).flatMap(([route, methods]) =>
    Object.entries(methods).map(([method, operation]) => row(method, route, operation)),
  )
  const [before, rest] = read(ROUTES_PAGE).split(HEAD)
  if (rest === undefined) throw new Error(`${ROUTES_PAGE} needs a table that begins with\n${HEAD}`)
  const after = rest.replace(/^(\|.*\n)*/, '')
  return before + HEAD + rows.join('') + after
}

/** @param {string[]} problems */
export function checkRoutes(problems) {
  if (read(ROUTES_PAGE) !== generateRoutes())
    problems.push(`the routes in ${ROUTES_PAGE} differ from ${DESCRIPTION}: run \`cargo xtask bless\``)
}
