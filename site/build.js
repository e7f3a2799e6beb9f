// Builds the manual as a static site in `target/site`. It reports all problems at the end, and builds the site in spite of them.

import fs from 'node:fs'
import path from 'node:path'
import { build } from 'vitepress'
import { ROOT } from '../packages/conflux/scripts/markdown.js'
import { INDEX } from './contents.js'
import { checkLinks } from './links.js'
import { collectPages, llmsText, unlistedPages } from './pages.js'
import { checkReference } from './reference.js'
import { checkRoutes } from './routes.js'

const [SOURCE, SITE] = ['site/pages', 'target/site'].map((folder) => path.join(ROOT, folder))

/** @param {string} folder @param {Iterable<[string, string | Buffer]>} files */
function writeFiles(folder, files) {
  for (const [name, content] of files) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    fs.writeFileSync(path.join(folder, name), content)
  }
}

const problems = unlistedPages().map(
  (file) => `${file} is not listed: add a line to ${INDEX}, or for a decision record to the README beside it`,
)
await checkReference(problems)
checkRoutes(problems)
const pages = collectPages(problems)
for (const folder of [SOURCE, SITE]) fs.rmSync(folder, { recursive: true, force: true })
writeFiles(SOURCE, pages)
await build(path.join(ROOT, 'site'))
// The Markdown stands beside the HTML, for the readers of `llms.txt`.
writeFiles(SITE, [...pages, ['llms.txt', llmsText()]])
const links = checkLinks(SITE, problems)

if (problems.length > 0) {
  console.error(`\n${[...new Set(problems)].join('\n')}\n\nthe site in ${SITE} has the problems above`)
  process.exitCode = 1
} else {
  console.log(
    `     built ${SITE}, and its ${links} links are valid\n     to read it: npm --prefix site run preview`,
  )
}
