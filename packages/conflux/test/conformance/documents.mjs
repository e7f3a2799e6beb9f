// Finds the containers that users copy: those in the documents, and those that `conflux init` writes.
import fs from 'node:fs'
import path from 'node:path'
import { EXPORTS, PACKAGE } from './subjects.mjs'

export const read = (file) => fs.readFileSync(path.join(PACKAGE, '../..', file), 'utf8')

const docs = fs.readdirSync(path.join(PACKAGE, '../../docs'), { recursive: true }).filter((name) => name.endsWith('.md'))

const PAGES = ['README.md', 'packages/conflux/README.md', ...docs.map((name) => `docs/${name}`)]

const TEMPLATES = ['crates/commands/templates/app.js', 'crates/commands/templates/react/src/app.ts']

/** Turns a program into the container of its first node. Everything else that the program uses does nothing. */
const containerIn = (program) => `
let options
const inert = new Proxy(function () {}, { get: (_, key) => (key === 'listen' ? listen : key === Symbol.toPrimitive ? () => '' : inert), apply: () => inert })
const listen = (...args) => (typeof args.at(-1) === 'function' ? args.at(-1)() : inert)
const open = new Proxy(inert, { apply(_, __, [given]) { options ??= given; return inert } })
const modules = { conflux: open, ${program.includes('@reduxjs/toolkit') ? "'@reduxjs/toolkit': require('@reduxjs/toolkit')" : ''} }
void async function (load, console, process, __filename) {
${program.replace(/^import (.+) from (.+)$/gm, 'const $1 = require($2)').replaceAll('require(', 'load(')}
}((name) => modules[name] ?? inert, inert, inert, '')
for (const key of ${JSON.stringify(EXPORTS)}) if (key in options) module.exports[key] = options[key]
`

function* containersOf(page) {
  for (const [nth, [, block]] of [...read(page).matchAll(/^```[jt]s\n(.*?)^```/gms)].entries()) {
    const title = `example ${nth + 1} of ${page}`
    if (/^export const methods\b/m.test(block)) yield { title, name: 'app.ts', source: block }
    else if (/^module\.exports\b/m.test(block) && /\bmethods\b/.test(block)) yield { title, name: 'app.cjs', source: block }
    else if (/\bconflux\(\{/.test(block) && /\bmethods\b/.test(block)) yield { title, name: 'app.cjs', source: containerIn(block) }
  }
}

/** Each method gets each of these, whether it expects them or not. No lease among them ends during a test. */
const ARGUMENTS = [['foo'], [2], [1], ['anna', 'ben', 5], ['anna', 3_600_000], ['ben', 3_600_000], ['anna'], ['Zoë 名'.repeat(20)], [{ a: [null] }], []]

function calls({ methods, internal, sample }) {
  const round = ARGUMENTS.flatMap((args) => Object.keys({ ...methods, ...internal }).map((name) => [name].concat(args)))
  let drawn = 0
  const random = () => (drawn += 0.618_033) % 1
  return [...round, ...Array.from({ length: sample ? 30 : 0 }, () => sample({ random })), ...round]
}

/** Two users take turns to call, and the caller then opens every view. */
const stepsOf = (container) => calls(container).flatMap(([method, ...args], nth) => {
  const user = nth % 3 === 0 ? 'ben' : 'anna'
  return [{ user, method, args }].concat(Object.keys(container.views).map((view) => ({ user, view, args })))
})

export const documents = [
  ...TEMPLATES.map((file) => ({ title: file, name: path.basename(file), source: read(file) })),
  ...PAGES.flatMap((page) => Array.from(containersOf(page))),
].map((container) => Object.assign(container, { calls, stepsOf }))
