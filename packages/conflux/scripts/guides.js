'use strict'
// Copies the manual into the package, so that each installation has the guides and the reference of its version. A link to a file
// that the package lacks becomes that file's path in the repository.

const fs = require('node:fs')
const path = require('node:path')
const { files, version } = require('../package.json')
const { ROOT, filesIn, linkOn, read, unlinked, withLinks } = require('./markdown')

const PACKAGE = 'packages/conflux/'

/** Returns the path that a file of the repository has in the package, or `null`. @param {string} file */
function placeOf(file) {
  if (file.startsWith('docs/')) return file.startsWith('docs/internals') ? null : file
  const inside = file.slice(PACKAGE.length)
  return file.startsWith(PACKAGE) && [...files, 'README.md'].includes(inside.split('/')[0]) ? inside : null
}

const NOTE = `This is the manual of conflux ${version}, as its npm package carries it. A path without a link, such as \`examples/cards\`, names a file in the repository of conflux.`

fs.rmSync(path.join(ROOT, PACKAGE, 'docs'), { recursive: true, force: true })
for (const file of filesIn('docs').filter(placeOf)) {
  const copy = path.join(ROOT, PACKAGE, file)
  fs.mkdirSync(path.dirname(copy), { recursive: true })
  if (!file.endsWith('.md')) {
    fs.copyFileSync(path.join(ROOT, file), copy)
    continue
  }
  const text = withLinks(file, read(file), (link) => {
    const place = placeOf(link.file)
    return place ? linkOn(file, { ...link, file: place }) : unlinked(link)
  }).trimStart()
  fs.writeFileSync(copy, file === 'docs/index.md' ? text.replace('\n\n', `\n\n${NOTE}\n\n`) : text)
}
