// Regenerates the JavaScript reference in `docs/reference/api`, and the table of HTTP routes.

import fs from 'node:fs'
import path from 'node:path'
import { ROOT } from '../packages/conflux/scripts/markdown.js'
import { GENERATED } from './contents.js'
import { generateReference } from './reference.js'
import { ROUTES_PAGE, generateRoutes } from './routes.js'

/** @type {string[]} */
const problems = []
const reference = await generateReference(problems)

fs.rmSync(path.join(ROOT, GENERATED), { recursive: true, force: true })
fs.mkdirSync(path.join(ROOT, GENERATED))
for (const [page, text] of reference) fs.writeFileSync(path.join(ROOT, page), text)
fs.writeFileSync(path.join(ROOT, ROUTES_PAGE), generateRoutes())

if (problems.length > 0) {
  console.error(`\n${problems.join('\n')}\n\nthe reference in ${GENERATED} has the problems above`)
  process.exitCode = 1
}
