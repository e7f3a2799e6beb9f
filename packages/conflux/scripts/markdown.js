'use strict'
// Reads and rewrites the links of the manual, for the package's copy of it and for the site. All paths are relative to the repository.

const fs = require('node:fs')
const path = require('node:path')

const ROOT = path.join(__dirname, '../../..')

/** Matches a fenced block, a code span, a comment, or a link with its parts. Code comes first, because it may look like the others. */
const PIECE =
  /^ *(?<fence>`{3,})[^`\n]*\n[^]*?^ *\k<fence>`* *$|(?<ticks>`+)(?!`)[^]*?(?<!`)\k<ticks>(?!`)|(?<comment><!--[^]*?-->)|(?<bang>!?)\[(?<text>(?:`[^`]*`|[^[\]`])*)\]\((?<target>[^)\s]+)\)/gm

/** @typedef {{ text: string, file: string, hash: string, isImage: boolean }} Link a link to a file of the repository; `hash` is empty or starts with `#` */

/** Returns the text of a file. @param {string} file */
const read = (file) => fs.readFileSync(path.join(ROOT, file), 'utf8').replaceAll('\r\n', '\n')

/** Returns the paths of all files in a folder and below it, sorted. @param {string} folder */
function filesIn(folder) {
  const names = fs.readdirSync(path.join(ROOT, folder), { encoding: 'utf8', recursive: true })
  return names
    .map((name) => `${folder}/${name.replaceAll(path.sep, '/')}`)
    .filter((file) => fs.statSync(path.join(ROOT, file)).isFile())
    .toSorted()
}

/**
 * Returns a page's text without its comments, and with each relative link replaced.
 *
 * @param {string} page @param {string} markdown @param {(link: Link) => string} replace
 */
function withLinks(page, markdown, replace) {
  return markdown.replace(PIECE, (piece, ...more) => {
    const { comment, bang, text, target } = more.at(-1)
    if (comment) return ''
    if (!target || /^[a-z]+:/.test(target)) return piece
    const [name, anchor] = target.split('#')
    const file = name ? path.posix.join(path.posix.dirname(page), name).replace(/\/$/, '') : page
    return replace({ text, file, hash: anchor ? `#${anchor}` : '', isImage: bang === '!' })
  })
}

/** Returns the Markdown of a link on the page `from`. @param {string} from @param {Link} link */
function linkOn(from, { text, file, hash, isImage }) {
  return `${isImage ? '!' : ''}[${text}](${file === from && hash ? '' : path.posix.relative(path.posix.dirname(from), file)}${hash})`
}

/** Returns the text that stands for a link whose file the reader does not have. @param {Link} link */
function unlinked({ text, file }) {
  return file.endsWith(text.replaceAll('`', '').replace(/\/$/, '')) ? `\`${file}\`` : `${text} (\`${file}\`)`
}

module.exports = { ROOT, filesIn, linkOn, read, unlinked, withLinks }
