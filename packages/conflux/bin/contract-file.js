'use strict'
// The files in which `conflux contract` keeps a container's contract, and the check that they are current.
//
// Pages import the main file. The shapes of the states name private fields, so they have a second file that only the bundler reads.

const { createHash } = require('node:crypto')
const fs = require('node:fs')
const path = require('node:path')

/** @typedef {import('../cjs/offline/shapes').Contract} Contract */
/** @typedef {Record<string, import('../cjs/offline/shapes').Shape>} States by `kind/`, or by an empty text without kinds */

const ENDING = '.contract.json'

/** @param {string} file */
const isContractFile = (file) => file.endsWith(ENDING)

/** Returns the path of a container's contract: `src/app.contract.json` for `src/app.ts`. @param {string} entry */
function contractPathOf(entry) {
  const { dir, name } = path.parse(entry)
  return path.join(dir, name + ENDING)
}

/** Returns the path of the shapes of a container's states: `src/app.states.contract.json` for `src/app.ts`. @param {string} entry */
function statesPathOf(entry) {
  const { dir, name } = path.parse(entry)
  return path.join(dir, `${name}.states${ENDING}`)
}

/**
 * Returns a hash of the texts of some files. Line endings do not count, because git may change them.
 *
 * @param {string} directory
 * @param {string[]} files relative to it
 */
function hashOf(directory, files) {
  const hash = createHash('sha256')
  for (const file of files) {
    const text = fs.readFileSync(path.join(directory, file), 'utf8')
    hash.update(JSON.stringify([file, text.replaceAll('\r\n', '\n')]))
  }
  return hash.digest('hex').slice(0, 32)
}

/**
 * Writes a file of JSON. An unchanged file is left alone, because a development server would reload the page.
 *
 * @param {string} target
 * @param {object} value
 */
function writeIfChanged(target, value) {
  const text = `${JSON.stringify(value)}\n`
  if (fs.existsSync(target) && fs.readFileSync(target, 'utf8') === text) return
  // A node that is starting must not read half a file.
  const partial = `${target}.${process.pid}`
  fs.writeFileSync(partial, text)
  fs.renameSync(partial, target)
}

/**
 * Writes a contract beside its container, and returns the main file's path.
 *
 * @param {string} entry
 * @param {Contract} contract
 * @param {States} states
 * @param {string[]} sources the paths of the project's files that it was derived from
 */
function writeContract(entry, contract, states, sources) {
  const directory = path.dirname(entry)
  const files = sources.map((file) => path.relative(directory, file).replaceAll(path.sep, '/')).toSorted()
  const hash = hashOf(directory, files)
  const target = contractPathOf(entry)
  // The main file comes last, so that a current contract never lacks its states.
  writeIfChanged(statesPathOf(entry), { states, hash })
  writeIfChanged(target, { ...contract, sources: { files, hash } })
  return target
}

/**
 * Returns the shapes of a container's states, unless they are missing or belong to other sources.
 *
 * @param {string} entry
 * @param {string} hash that of the present sources
 * @returns {States | undefined}
 */
function currentStates(entry, hash) {
  const file = statesPathOf(entry)
  if (!fs.existsSync(file)) return undefined
  const written = JSON.parse(fs.readFileSync(file, 'utf8'))
  return written.hash === hash ? written.states : undefined
}

/**
 * Returns the contract of a container, or `null` if it has none that was derived from its present files.
 *
 * @param {string} entry
 * @returns {(Contract & { states?: States }) | null}
 */
function currentContract(entry) {
  try {
    const { sources, ...contract } = JSON.parse(fs.readFileSync(contractPathOf(entry), 'utf8'))
    if (hashOf(path.dirname(entry), sources.files) !== sources.hash) return null
    return { ...contract, states: currentStates(entry, sources.hash) }
  } catch {
    // A file is missing or damaged. The dry run of an upgrade reports the lack of a contract.
    return null
  }
}

module.exports = { currentContract, isContractFile, writeContract }
