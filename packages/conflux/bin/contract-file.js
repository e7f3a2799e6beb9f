'use strict'
// The file in which `conflux contract` keeps a container's contract, and the check that it is current.

const { createHash } = require('node:crypto')
const fs = require('node:fs')
const path = require('node:path')

/** @typedef {import('../cjs/offline/shapes').Contract} Contract */

/** Returns the path of a container's contract: `src/app.contract.json` for `src/app.ts`. @param {string} entry */
function contractPathOf(entry) {
  const { dir, name } = path.parse(entry)
  return path.join(dir, `${name}.contract.json`)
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
 * Writes a contract beside its container, and returns the file's path. An unchanged file is left alone, because a development server
 * would reload the page.
 *
 * @param {string} entry
 * @param {Contract} contract
 * @param {string[]} sources the paths of the project's files that it was derived from
 */
function writeContract(entry, contract, sources) {
  const directory = path.dirname(entry)
  const files = sources.map((file) => path.relative(directory, file).replaceAll(path.sep, '/')).toSorted()
  const text = `${JSON.stringify({ ...contract, sources: { files, hash: hashOf(directory, files) } })}\n`
  const target = contractPathOf(entry)
  if (fs.existsSync(target) && fs.readFileSync(target, 'utf8') === text) return target
  // A node that is starting must not read half a file.
  const partial = `${target}.${process.pid}`
  fs.writeFileSync(partial, text)
  fs.renameSync(partial, target)
  return target
}

/**
 * Returns the contract of a container, or `null` if it has none that was derived from its present files.
 *
 * @param {string} entry
 * @returns {Contract | null}
 */
function currentContract(entry) {
  try {
    const { sources, ...contract } = JSON.parse(fs.readFileSync(contractPathOf(entry), 'utf8'))
    return hashOf(path.dirname(entry), sources.files) === sources.hash ? contract : null
  } catch {
    // A file is missing or damaged. The dry run of an upgrade reports the lack of a contract.
    return null
  }
}

module.exports = { currentContract, writeContract }
