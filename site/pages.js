// Collects the Markdown of the site: the manual, and each file outside `docs/` that a page links to.

import fs from 'node:fs'
import path from 'node:path'
import { ROOT, filesIn, linkOn, read, unlinked, withLinks } from '../packages/conflux/scripts/markdown.js'
import { API, INDEX, MODULES, exists, linkedFiles, manifest, pageOf, sections } from './contents.js'

const DECISIONS = 'docs/internals/decisions/README.md'
const IMAGE = /\.(png|jpe?g|gif|svg|webp)$/

/** Returns the path of a page or an image in the site. @param {string} file */
const placeOf = (file) =>
  IMAGE.test(file) && !file.startsWith('docs/') ? `repository/${file}` : pageOf(file)

/** Returns the pages of `docs/` that no list has. */
export function unlistedPages() {
  const listed = new Set([
    INDEX,
    ...MODULES.map(({ page }) => page),
    ...sections().flatMap(({ entries }) => entries.map(({ file }) => file)),
    ...linkedFiles(DECISIONS, read(DECISIONS)).filter(
      (file) => path.posix.dirname(file) === path.posix.dirname(DECISIONS),
    ),
  ])
  return filesIn('docs').filter((file) => file.endsWith('.md') && !listed.has(file))
}

/** Returns a page that shows a source file. @param {string} file */
function sourcePage(file) {
  const text = read(file).trimEnd()
  const fence = '`'.repeat(Math.max(2, ...(text.match(/`+/g) ?? []).map(({ length }) => length)) + 1)
  return `# ${path.posix.basename(file)}\n\nThis is the file \`${file}\` of the repository.\n\n${fence}${path.posix.extname(file).slice(1)}\n${text}\n${fence}\n`
}

/**
 * Returns the content of each of the site's files by its path, and adds the links to missing files to `problems`.
 *
 * @param {string[]} problems
 */
export function collectPages(problems) {
  /** @type {Map<string, string | Buffer>} */
  const pages = new Map()
  // The loop also visits the files that it adds.
  const files = new Set(filesIn('docs').filter((file) => file.endsWith('.md')))

  /** @param {string} from @param {import('../packages/conflux/scripts/markdown.js').Link} link */
  function follow(from, link) {
    if (link.file.startsWith('..') || !exists(link.file)) {
      problems.push(`${from} links to ${link.file}, which does not exist`)
      return link.text
    }
    const isFolder = fs.statSync(path.join(ROOT, link.file)).isDirectory()
    const file = link.file === 'docs' ? INDEX : isFolder ? path.posix.join(link.file, 'README.md') : link.file
    if (!exists(file)) return unlinked(link)
    files.add(file)
    return linkOn(placeOf(from), {
      ...link,
      file: placeOf(file),
      hash: /^#L\d/.test(link.hash) ? '' : link.hash,
    })
  }

  for (const file of files) {
    if (IMAGE.test(file)) pages.set(placeOf(file), fs.readFileSync(path.join(ROOT, file)))
    else
      pages.set(
        placeOf(file),
        file.endsWith('.md') ? withLinks(file, read(file), (link) => follow(file, link)) : sourcePage(file),
      )
  }
  return pages
}

/** Returns the list of the Markdown pages for coding assistants, in the format of llmstxt.org. */
export function llmsText() {
  const lists = sections().map(
    ({ title, entries }) =>
      `## ${title}\n\n${entries
        .flatMap((entry) => [
          `- [${entry.title}](${pageOf(entry.file)}): ${entry.description}\n`,
          ...(entry.file === API
            ? MODULES.map(
                (module) =>
                  `- [${module.title}](${pageOf(module.page)}): the generated reference of this module\n`,
              )
            : []),
        ])
        .join('')}`,
  )
  return [
    `# conflux\n\n> ${manifest.description}. This is the manual of version ${manifest.version}.\n`,
    ...lists,
  ].join('\n')
}
