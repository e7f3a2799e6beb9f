// Finds the containers that users copy: those in the documents, those that `conflux init` writes, and `examples/words`.
import fs from 'node:fs'
import path from 'node:path'
import { UNPREDICTABLE, outcomeOf } from './conform.mjs'
import { EXPORTS, PACKAGE, containerOf, productAt, projectWith, timeout } from './subjects.mjs'

export const read = (file) => fs.readFileSync(path.join(PACKAGE, '../..', file), 'utf8')

const docs = fs
  .readdirSync(path.join(PACKAGE, '../../docs'), { recursive: true })
  .filter((name) => name.endsWith('.md'))

const PAGES = ['README.md', 'packages/conflux/README.md', ...docs.map((name) => `docs/${name}`)]

const TEMPLATES = ['app.js', 'react/src/app.ts', 'web/src/poker.ts'].map(
  (name) => `crates/commands/templates/${name}`,
)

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

/** Turns a container with rooms into a single room without the leader's own calls, whose timing differs between clusters. */
const singleRoom = (source) =>
  /^export const (rooms|ended)\b/m.test(source)
    ? source.replace(/^export (?=\w+ (rooms|ended|present|effects|wake)\b)/gm, '')
    : source

function* containersOf(page) {
  for (const [nth, [, block]] of [...read(page).matchAll(/^```[jt]s\n(.*?)^```/gms)].entries()) {
    const title = `example ${nth + 1} of ${page}`
    if (/^export const (methods|mutations)\b/m.test(block) && /\b(initialState|reduce)\b/.test(block))
      yield { title, name: 'app.ts', source: singleRoom(block) }
    else if (/^module\.exports\b/m.test(block) && /\b(methods|mutations)\b/.test(block))
      yield { title, name: 'app.cjs', source: block }
    else if (/\bconflux\(\{/.test(block) && /\b(methods|mutations)\b/.test(block))
      yield { title, name: 'app.cjs', source: containerIn(block) }
  }
}

/** Each method gets each of these, whether it expects them or not. No lease among them ends during a test. */
const ARGUMENTS = [
  ['foo'],
  ['A1'],
  ['tea'],
  [2],
  [1],
  ['anna', 'ben', 5],
  ['anna', 3_600_000],
  ['ben', 3_600_000],
  ['anna'],
  ['Zoë 名'.repeat(20)],
  [{ a: [null], title: 'tea' }],
  [{ title: 'tea' }],
  [1, 3_600_000],
  [],
]

/** The calls of internal methods, which a store cannot predict. */
const internalCalls = new WeakSet()

const describe = (call) => JSON.stringify(call) + (internalCalls.has(call) ? UNPREDICTABLE : '')

function calls({ mutations, internalMutations, internal, sample, ...container }) {
  const methods = { ...container.methods, ...mutations }
  const round = ARGUMENTS.flatMap((args) =>
    Object.keys({ ...methods, ...internal, ...internalMutations }).map((name) => [name].concat(args)),
  )
  for (const call of round) if (!Object.hasOwn(methods, call[0])) internalCalls.add(call)
  let drawn = 0
  const random = () => (drawn += 0.618_033) % 1
  return [...round, ...Array.from({ length: sample ? 30 : 0 }, () => sample({ random })), ...round]
}

/** Two users take turns to call, and the caller then opens every view. */
const stepsOf = (container) =>
  calls(container).flatMap(([method, ...args], nth) => {
    const user = nth % 3 === 0 ? 'ben' : 'anna'
    return [{ user, method, args }].concat(Object.keys(container.views).map((view) => ({ user, view, args })))
  })

export const documents = [
  ...[...TEMPLATES, 'examples/words/app.js'].map((file) => ({
    title: file,
    name: path.basename(file),
    source: singleRoom(read(file)),
  })),
  ...PAGES.flatMap((page) => Array.from(containersOf(page))),
].map((container) => Object.assign(container, { calls, stepsOf, describe }))

/** Keys that every object inherits, each with an ordinary word of the same form. */
const INHERITED = [
  ['constructor', 'constrictor'],
  ['toString', 'toSpring'],
  ['__proto__', '__photo__'],
]

/** Passes `word` to the public methods and views of a new node. Returns the name and the kind of outcome for each step. */
async function outcomesWith(word, file) {
  const container = { ...containerOf(file), wake: undefined }
  const node = productAt(PACKAGE).conflux({
    ...container,
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: file + word },
    check: false,
    timeout,
  })
  const steps = [
    ...Object.keys({ ...container.methods, ...container.mutations }).map((name) => ['perform', name]),
    ...Object.keys(container.views ?? {}).map((name) => ['view', name]),
  ]
  const outcomes = []
  try {
    for (const caller of ['login:anna', 'login:ben']) {
      for (const args of [[word], [word, 5], [word, 'ben', 5], ['anna', word, 5], [1, word]]) {
        for (const [operation, name] of steps) {
          const { code, action } = await outcomeOf(
            node[operation](name, args, container.views ? { caller } : {}),
          )
          outcomes.push({ name, kind: code ?? (action === null ? 'nothing' : typeof action) })
        }
      }
    }
    return outcomes
  } finally {
    await node.close()
  }
}

/** Returns the inherited keys that have another kind of outcome than an ordinary word, each with the first such method or view. */
export async function misreadKeys({ name, source }) {
  const { directory, file } = projectWith(name, source)
  try {
    return (
      await Promise.all(
        INHERITED.map(async ([key, word]) => {
          const [found, wanted] = await Promise.all([outcomesWith(key, file), outcomesWith(word, file)])
          const step = found.find(({ kind }, nth) => kind !== wanted[nth].kind)
          return step ? [`${key} in ${step.name}`] : []
        }),
      )
    ).flat()
  } finally {
    fs.rmSync(directory, { recursive: true })
  }
}
