// Checks the links of the built site. It reads the HTML, so that it sees the anchors that a browser sees.

import fs from 'node:fs'
import path from 'node:path'
import { BASE } from './contents.js'

/** Returns the file from which a page was built. @param {string} page */
const source = (page) => page.replace(/^(.*)\.html$/, 'docs/$1.md').replace('docs/repository/', '')

/** Returns the number of links within the site, and adds the broken ones to `problems`. @param {string} site its directory @param {string[]} problems */
export function checkLinks(site, problems) {
  const files = new Set(
    fs.readdirSync(site, { encoding: 'utf8', recursive: true }).map((name) => name.replaceAll(path.sep, '/')),
  )
  const pages = new Map(
    [...files]
      .filter((name) => name.endsWith('.html'))
      .map((name) => [name, fs.readFileSync(path.join(site, name), 'utf8')]),
  )
  const links = [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g)].map(([, target]) => [page, target]),
  )
  for (const [, target] of fs.readFileSync(path.join(site, 'llms.txt'), 'utf8').matchAll(/\]\((.+?)\)/g))
    links.push(['llms.txt', target])
  const inside = links.filter(([, target]) => !/^[a-z]+:/.test(target))
  for (const [page, target] of inside) {
    const { pathname, hash } = new URL(target, `file://${BASE}${page}`)
    const [file, anchor] = [pathname.replace(/\/$/, '/index.html').slice(BASE.length), hash.slice(1)].map(
      decodeURIComponent,
    )
    if (!pathname.startsWith(BASE) || !files.has(file))
      problems.push(`${source(page)} links to ${target}, which the site lacks`)
    else if (anchor && !pages.get(file)?.includes(` id="${anchor}"`))
      problems.push(`${source(page)} links to ${source(file)}#${anchor}, which is not a heading`)
  }
  return inside.length
}
