// Serves the built site to this machine only. `vitepress preview` listens on all interfaces, and has no option for the address.

import fs from 'node:fs'
import http from 'node:http'
import path from 'node:path'
import { ROOT } from '../packages/conflux/scripts/markdown.js'
import { BASE } from './contents.js'

const SITE = path.join(ROOT, 'target/site')
const HOST = '127.0.0.1'
const PORT = Number(process.env.PORT ?? 4173)

/** The types that are not plain text. @type {Record<string, string>} */
const TYPES = {
  '.html': 'text/html',
  '.css': 'text/css',
  '.js': 'text/javascript',
  '.json': 'application/json',
  '.woff2': 'font/woff2',
  '.svg': 'image/svg+xml',
  '.png': 'image/png',
  '.jpg': 'image/jpeg',
  '.jpeg': 'image/jpeg',
  '.gif': 'image/gif',
  '.webp': 'image/webp',
}

/** Returns the file of the site that a URL names, or `undefined`. @param {string} url */
function fileOf(url) {
  if (!url.startsWith(BASE)) return undefined
  try {
    const name = path.join(SITE, decodeURIComponent(url.slice(BASE.length).split('?')[0]))
    return [name, `${name}.html`, path.join(name, 'index.html')].find(
      (file) => file.startsWith(SITE + path.sep) && fs.statSync(file, { throwIfNoEntry: false })?.isFile(),
    )
  } catch {
    // The URL is malformed, or is not a possible path.
    return undefined
  }
}

if (!fileOf(BASE)) {
  console.error(`${SITE} has no site: run \`npm --prefix site run build\` first`)
  process.exit(1)
}

http
  .createServer((request, response) => {
    const found = fileOf(request.url ?? '/')
    const file = found ?? path.join(SITE, '404.html')
    const type = TYPES[path.extname(file)] ?? 'text/plain'
    fs.readFile(file, (error, content) => {
      if (error) return void response.writeHead(503).end('the site is being rebuilt')
      response
        .writeHead(found ? 200 : 404, {
          'content-type': type.startsWith('text/') ? `${type}; charset=utf-8` : type,
        })
        .end(content)
    })
  })
  .on('error', (error) => {
    console.error(`${error.message}: set PORT to use another port`)
    process.exitCode = 1
  })
  .listen(PORT, HOST, () => console.log(`the site is at http://${HOST}:${PORT}${BASE}`))
