'use strict'
// Finds the files that decide to which sources a container's imports lead. `conflux dev --watch` watches them beside the sources.

const fs = require('node:fs')
const path = require('node:path')

const SETTINGS = ['tsconfig.json', 'jsconfig.json', 'package.json']

/** Returns a directory and all directories above it. @param {string} directory @returns {string[]} */
function upwardsFrom(directory) {
  const parent = path.dirname(directory)
  return parent === directory ? [directory] : [directory, ...upwardsFrom(parent)]
}

/** Returns the result of a read, or `undefined` if its file is missing or unreadable. @template T @param {() => T} read */
function ifReadable(read) {
  try {
    return read()
  } catch {
    return undefined
  }
}

/** Returns the project's own files that a tsconfig.json extends. It may have comments, so it is not parsed. @param {string} file */
function basesOf(file) {
  const text = ifReadable(() => fs.readFileSync(file, 'utf8')) ?? ''
  const named = /"extends"\s*:\s*(\[[^\]]*\]|"[^"]*")/.exec(text)?.[1] ?? ''
  return Array.from(named.matchAll(/"(\.[^"]*?)(?:\.json)?"/g), ([, name]) =>
    path.resolve(path.dirname(file), `${name}.json`),
  )
}

/** Returns the symbolic links in a directory that lead to one of some real paths. @param {string} directory @param {Set<string>} targets */
function linksIn(directory, targets) {
  const entries = ifReadable(() => fs.readdirSync(directory, { withFileTypes: true })) ?? []
  const links = entries
    .filter((entry) => entry.isSymbolicLink())
    .map(({ name }) => path.join(directory, name))
  return links.filter((link) => targets.has(ifReadable(() => fs.realpathSync(link)) ?? ''))
}

/**
 * Returns the paths of the settings that apply to a bundle's own files, even of missing ones, and of the symbolic links to those files.
 *
 * @param {string} given the entry file, as the user has named it
 * @param {string} base the directory to which the paths of `inputs` are relative
 * @param {import('esbuild').Metafile['inputs']} inputs
 */
function lookupsOf(given, base, inputs) {
  const own = Object.entries(inputs).filter(([name]) => !/(?:^|[/:])node_modules\//.test(name))
  const files = own.map(([name]) => path.resolve(base, name))
  const directories = new Set(files.flatMap((file) => upwardsFrom(path.dirname(file))))

  const settings = new Set([...directories].flatMap((it) => SETTINGS.map((name) => path.join(it, name))))
  // The loop also visits the files that it adds.
  for (const file of settings) for (const extended of basesOf(file)) settings.add(extended)

  // esbuild reports real paths, so a link is found by its target. It may lie in a directory that only an import names.
  const imported = own.flatMap(([name, { imports }]) =>
    imports.flatMap(({ original }) =>
      original?.startsWith('.') ? [path.resolve(base, path.dirname(name), original)] : [],
    ),
  )
  const named = [path.resolve(given), ...imported].flatMap((file) => upwardsFrom(path.dirname(file)))
  const targets = new Set([...files, ...directories])
  const links = [...new Set([...directories, ...named])].flatMap((directory) => linksIn(directory, targets))
  return [...settings, ...links]
}

module.exports = { lookupsOf }
