// Reads `docs/index.md`, the only list of the manual's pages, and says where each file of the repository stands in the site.

import fs from 'node:fs'
import path from 'node:path'
import { ROOT, read, withLinks } from '../packages/conflux/scripts/markdown.js'

export const INDEX = 'docs/index.md'

/** The page below which the sidebar lists the generated pages. */
export const API = 'docs/reference/javascript-api.md'

/** The folder of the generated pages. They are committed, so that the npm package is built without TypeDoc. */
export const GENERATED = 'docs/reference/api'

/** @typedef {{ title: string, file: string, description: string }} Entry */

export const manifest = JSON.parse(read('packages/conflux/package.json'))

/** Returns the file of an entry point's types. @param {any} target a value of `exports` @returns {string | undefined} */
const typesOf = (target) => target.types ?? target.default?.types

/** The modules of the JavaScript reference: the package's entry points, and the types that have none. `page` is generated from `file`. */
export const MODULES = [
  ...Object.entries(manifest.exports)
    .filter(([, target]) => typesOf(target))
    .map(([name, target]) => {
      const title = path.posix.join('conflux', name)
      return {
        title,
        file: path.posix.join('packages/conflux', String(typesOf(target))),
        name: title.replaceAll('/', '-'),
      }
    }),
  { title: '/client.js', file: 'packages/conflux/browser/client.d.ts', name: 'http-client' },
  { title: 'History types', file: 'packages/conflux/types/timeline.d.ts', name: 'history' },
  { title: 'conflux.d.ts', file: 'crates/commands/templates/conflux.d.ts', name: 'script' },
].map(({ title, file, name }) => ({ title, file, page: `${GENERATED}/${name}.md` }))

/** Returns the path of a file's page in the site. A hidden folder loses its dot, because VitePress skips it. @param {string} file */
export function pageOf(file) {
  if (file.startsWith('docs/')) return file.slice('docs/'.length)
  return `repository/${file.replace(/\.md$/, '').replace(/(^|\/)\./g, '$1')}.md`
}

/** @param {string} file */
export const exists = (file) => fs.existsSync(path.join(ROOT, file))

/** Returns the files that a page links to. @param {string} page @param {string} markdown */
export function linkedFiles(page, markdown) {
  /** @type {string[]} */
  const files = []
  withLinks(page, markdown, ({ file }) => String(files.push(file)))
  return files
}

/** Returns the sections of the index, each with its lines `- [title](path): description`. @returns {{ title: string, entries: Entry[] }[]} */
export function sections() {
  return read(INDEX)
    .split(/^## /m)
    .slice(1)
    .map((section) => ({
      title: section.slice(0, section.indexOf('\n')),
      entries: [...section.matchAll(/^- \[(.+?)\]\((.+?)\): (.+)$/gm)]
        .map(([, title, target, description]) => ({
          title,
          file: path.posix.join('docs', target),
          description,
        }))
        .filter(({ file }) => exists(file)),
    }))
}

/** The path under which a host serves the site. It starts and ends with a slash. */
export const BASE = `/${process.env.SITE_BASE ?? ''}/`.replaceAll(/\/+/g, '/')
