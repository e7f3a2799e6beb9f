// `conflux contract`: derives a container's contract from the types that a page sees, with the project's own TypeScript.

import fs from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { ANY_NAME, FORMAT, hasAny } from '../browser/offline/shapes.js'
import { Compiler } from './contract-compiler.js'
import { isContractFile, writeContract } from './contract-file.js'
import { ANY, ShapeReader } from './contract-shapes.mjs'

/** @typedef {import('../browser/offline/shapes.js').Contract} Contract */
/** @typedef {import('./contract-file.js').States} States */
/** @typedef {import('./contract-shapes.mjs').TypeScript} TypeScript */

const HELP = `Write the shapes that pages rely on, from a container's types

Usage: conflux contract APP.ts

This writes APP.contract.json, and the shape of the state to APP.states.contract.json. While these files are current, the nodes
get them with the script. A restart, a dry run and a deploy then name each change that would break an open page, or a call that
waits on a device. Run the command after each edit, before you deploy. It needs TypeScript 7.1 or later in the project.`

const TABLES = /** @type {const} */ (['calls', 'views', 'signals'])

const PACKAGE = path.join(path.dirname(fileURLToPath(import.meta.url)), '..')

/** The options that override the project's. Without `strict`, a type would not show `null`. */
const OPTIONS = {
  strict: true,
  strictNullChecks: true,
  noEmit: true,
  allowJs: true,
  allowImportingTsExtensions: true,
  skipLibCheck: true,
  composite: false,
  incremental: false,
  target: 'es2023',
  module: 'esnext',
  moduleResolution: 'bundler',
  types: [],
}

/** An error that the user can fix, and that needs no stack. */
class Refusal extends Error {}

/**
 * Returns a module with two exports. `contract` has the arguments and the result of each function, by kind and table. `states` has
 * the type that each function declares for the state, in the same order.
 *
 * @param {string} entry
 */
const probeOf = (entry) => `
import type * as users from ${JSON.stringify(path.join(PACKAGE, 'types/users.js'))}
import type * as app from ${JSON.stringify(entry)}

type Tables<Kind extends users.Container> = {
  calls: { [Name in users.MethodName<Kind>]: { args: users.MethodArguments<Kind, Name>; value: users.MethodResult<Kind, Name> } }
  views: { [Name in users.ViewName<Kind>]: { args: users.ViewArguments<Kind, Name>; value: users.ViewValue<Kind, Name> } }
  signals: { [Name in users.SignalName<Kind>]: { args: users.SignalArguments<Kind, Name>; value: users.SignalValue<Kind, Name> } }
}
type TablesOf<Kind> = 0 extends 1 & Kind ? any : Tables<users.ContainerOf<{ rooms: { one: Kind } }, 'one'>>
type ByKind<App> = App extends { rooms: infer Kinds extends object }
  ? { [Name in keyof Kinds & string as \`\${Name}/\`]: TablesOf<Kinds[Name]> }
  : { '': TablesOf<App> }

type StateIn<Run> = Run extends (context: infer Context, ...args: any[]) => unknown
  ? Context extends { state: infer State } ? State : unknown
  : unknown
type StatesOf<Kind> = {
  [Table in keyof Kind & ('mutations' | 'internalMutations' | 'methods' | 'internal' | 'views')]: {
    [Name in keyof Kind[Table]]: StateIn<Kind[Table][Name]>
  }
} & { reducer: { reduce: Kind extends { reduce: (state: infer State, ...args: any[]) => unknown } ? Exclude<State, undefined> : unknown } }
type StatesByKind<App> = App extends { rooms: infer Kinds extends object }
  ? { [Name in keyof Kinds & string as \`\${Name}/\`]: StatesOf<Kinds[Name]> }
  : { '': StatesOf<App> }

export declare const contract: ByKind<typeof app>
export declare const states: StatesByKind<typeof app>
`

/** Loads the TypeScript of the project that has a file. @param {string} entry @returns {Promise<TypeScript>} */
async function typescriptOf(entry) {
  let file
  try {
    file = createRequire(entry).resolve('typescript/sync')
  } catch {
    throw new Refusal('it needs TypeScript 7.1 or later: run `npm install typescript@^7.1`')
  }
  return import(pathToFileURL(file).href)
}

/** Returns the nearest tsconfig.json, whose `paths` the bundler also uses. @param {string} directory @returns {string | undefined} */
function configAbove(directory) {
  const file = path.join(directory, 'tsconfig.json')
  if (fs.existsSync(file)) return file
  const parent = path.dirname(directory)
  return parent === directory ? undefined : configAbove(parent)
}

/** Returns the contract that the type of the probe's export `contract` describes. @param {ShapeReader} reader @param {import('typescript/sync').Type} byKind */
function contractOf(reader, byKind) {
  /** @type {Contract} */
  const contract = { format: FORMAT, calls: {}, views: {}, signals: {} }
  const unlisted = { args: ANY, value: ANY }
  if (reader.isOpen(byKind)) throw new Refusal('the type of its export `rooms` does not list the kinds')
  for (const { name: prefix, type: kind } of reader.propertiesOf(byKind)) {
    const tables = new Map(reader.propertiesOf(kind).map(({ name, type }) => [name, type]))
    for (const table of TABLES) {
      const functions = tables.get(table)
      if (functions === undefined || reader.isOpen(functions)) {
        contract[table][prefix + ANY_NAME] = unlisted
        continue
      }
      for (const { name, type } of reader.propertiesOf(functions)) {
        const [args, value] = reader.propertiesOf(type).map((side) => reader.read(side.type))
        contract[table][prefix + name] = { args, value }
      }
    }
  }
  return contract
}

/**
 * Returns the shape of each kind's state, as its functions declare it. The type that is inferred from `initialState` does not count,
 * because it lacks all that later states may have.
 *
 * @param {ShapeReader} reader
 * @param {import('typescript/sync').Type} byKind the type of the probe's export `states`
 */
function statesOf(reader, byKind) {
  /** @type {States} */
  const states = {}
  for (const { name: prefix, type: kind } of reader.propertiesOf(byKind)) {
    const functions = reader.propertiesOf(kind).flatMap((table) => reader.propertiesOf(table.type))
    const declared = new Map(functions.map(({ type }) => [type.id, type]))
    const shapes = Array.from(declared.values(), (type) => reader.read(type))
    const known = shapes.filter((shape) => shape.length > 0 && !shape.includes('any'))
    // A function may declare only the part of the state that it uses, so the most detailed shape counts.
    const [largest] = known.toSorted(
      (one, other) => JSON.stringify(other).length - JSON.stringify(one).length,
    )
    states[prefix] = largest ?? ANY
  }
  return states
}

/**
 * Returns the declaration files that a tsconfig.json includes. No import leads to the global types in them.
 *
 * @param {import('typescript/sync').API} api
 * @param {string | undefined} config
 */
function declarationFilesOf(api, config) {
  if (config === undefined) return []
  return api.parseConfigFile(config).fileNames.filter((file) => /\.d\.[cm]?ts$/.test(file))
}

/**
 * Returns a container's contract, the shapes of its states, and the project's files that TypeScript has read for it.
 *
 * @param {string} entry a real path
 * @param {InstanceType<typeof Compiler>} [resident] a compiler that the caller keeps for later edits
 */
export async function extract(entry, resident) {
  const typescript = await typescriptOf(entry)
  const directory = path.dirname(entry)
  // These files exist only for TypeScript, so no watcher sees them.
  const probe = path.join(directory, 'conflux-contract-probe.mts')
  const config = path.join(directory, 'conflux-contract-probe.json')
  const projectConfig = configAbove(directory)

  const compiler = resident ?? new Compiler()
  const api = compiler.apiOf(typescript, directory)
  try {
    const roots = [probe, ...declarationFilesOf(api, projectConfig)]
    const settings = { extends: projectConfig, compilerOptions: OPTIONS, files: roots, include: [] }
    const files = { [probe]: probeOf(entry), [config]: JSON.stringify(settings) }
    const snapshot = compiler.snapshotOf(api, config, files)
    const [{ program, checker }] = snapshot.getProjects()
    const probeFile = /** @type {any} */ (program.getSourceFile(probe))
    const exported = checker.getExportsOfModule(/** @type {any} */ (checker.getSymbolAtLocation(probeFile)))
    /** @type {Record<string, any>} */
    const types = Object.fromEntries(exported.map((symbol) => [symbol.name, checker.getTypeOfSymbol(symbol)]))
    const read = program.getSourceFileNames().map((file) => path.resolve(file))
    // A declaration file may lead to a page that imports the contract, which cannot contain its own hash.
    const sources = read.filter((file) => file !== probe && isOfProject(file) && !isContractFile(file))
    for (const file of sources) {
      const [problem] = program.getSyntacticDiagnostics(file)
      if (problem !== undefined)
        throw new Refusal(`${path.relative('.', file)} has a syntax error: run \`npx tsc\``)
    }
    const reader = new ShapeReader(typescript, checker)
    return { contract: contractOf(reader, types.contract), states: statesOf(reader, types.states), sources }
  } finally {
    if (resident === undefined) compiler.close()
  }
}

/** Returns whether a file is the project's own. Packages may lie elsewhere on each machine. @param {string} file */
function isOfProject(file) {
  const isOwnType =
    file.startsWith(path.join(PACKAGE, 'types') + path.sep) || file === path.join(PACKAGE, 'index.d.ts')
  return !isOwnType && !file.split(path.sep).includes('node_modules') && fs.existsSync(file)
}

/** Runs the command, and returns its exit status. @param {string[]} args */
export async function main(args) {
  if (args.includes('--help') || args.includes('-h')) {
    console.log(HELP)
    return 0
  }
  if (args.length !== 1 || args[0].startsWith('-')) {
    console.error(`conflux: contract takes the path of one container\n\n${HELP}`)
    return 2
  }
  const [given] = args
  try {
    if (!fs.statSync(given, { throwIfNoEntry: false })?.isFile()) throw new Refusal('there is no such file')
    const entry = fs.realpathSync(given)
    const { contract, states, sources } = await extract(entry)
    const functions = TABLES.flatMap((table) => Object.entries(contract[table]))
    if (functions.length === 0) throw new Refusal('its types show no call or view that a page can use')
    const file = writeContract(entry, contract, states, sources)
    console.log(`${path.relative('.', file)} describes ${functions.length} of the container's functions`)
    const untyped = functions.filter(([, it]) => hasAny(it.args) || hasAny(it.value)).map(([name]) => name)
    if (untyped.length > 0)
      console.log(
        `not checked: the parts of these functions that have no type, or a recursive one: ${untyped.join(', ')}`,
      )
    return 0
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    console.error(`conflux: ${given} gets no contract, because ${error.message}`)
    return 2
  }
}
