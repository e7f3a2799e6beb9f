// Finds out how the project's packages were installed, by npm or by pnpm, and alone or in a workspace, so that a machine can repeat that.
//
// A release has the layout of the workspace. All paths here are relative to its root, which is the folder with the lockfile.

import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { quoted } from './machine.js'
import { refuse } from './report.js'
import { readText } from './text.js'

/** The script that installs a release's packages. A single project of npm has none. */
export const INSTALL_FILE = '.install'

const LOCKFILES = { npm: 'package-lock.json', pnpm: 'pnpm-lock.yaml' }

/** The files of the root that the installation or the bundler reads, beside the manifests. */
const SETTINGS = /^(?:\.npmrc|pnpm-workspace\.yaml|\.pnpmfile\.[cm]js|tsconfig.*\.json)$/

const GROUPS = ['dependencies', 'optionalDependencies', 'devDependencies']

/**
 * @typedef {object} Workspace
 * @property {'npm' | 'pnpm'} manager
 * @property {string} root relative to the current directory
 * @property {string} place the project's folder
 * @property {string} lock the text of the lockfile
 * @property {Map<string, any>} manifests the package.json of the root and of each member, by its folder
 * @property {string[]} folders those that a release has whole: the project, and the members that it depends on
 */

/** @param {string} from @param {string} to */
const relative = (from, to) => path.relative(from, to).replaceAll(path.sep, '/') || '.'

/** @param {string} file */
const readJson = (file) => JSON.parse(readText(file))

/** Returns the package manager whose lockfile a folder has. @param {string} folder @returns {Workspace['manager'] | undefined} */
function managerIn(folder) {
  const has = (/** @type {string} */ name) => fs.existsSync(path.join(folder, name))
  if (!has(LOCKFILES.pnpm)) return has(LOCKFILES.npm) ? 'npm' : undefined
  if (!has(LOCKFILES.npm)) return 'pnpm'
  return readJson(path.join(folder, 'package.json')).packageManager?.startsWith('pnpm@') ? 'pnpm' : 'npm'
}

/** Matches the entry of each member in pnpm's lockfile, with its folder. */
const IMPORTER = /^ {2}'?([^\s'][^\n]*?)'?:(?: \{\})?\n(?: {4}.*\n)*/gm

/** Matches the lists of those entries. */
const IMPORTERS = /^importers:\n(?:(?: .*)?\n)*/gm

/** Returns the folders of the members that a lockfile names. @param {Workspace['manager']} manager @param {string} lock */
function membersOf(manager, lock) {
  const folders =
    manager === 'npm'
      ? Object.keys(JSON.parse(lock).packages ?? {})
      : [...(lock.match(IMPORTERS) ?? []).join('').matchAll(IMPORTER)].map(([, folder]) => folder)
  return folders.filter((folder) => folder !== '' && !/^\.\.\/|(?:^|\/)node_modules\//.test(folder))
}

/** Returns a member's folder, and those of the members that it depends on. @param {string} place @param {Workspace['manifests']} manifests */
function neededFolders(place, manifests) {
  const folders = new Set([place])
  for (const folder of folders) {
    const names = new Set(GROUPS.flatMap((group) => Object.keys(manifests.get(folder)[group] ?? {})))
    for (const [other, { name }] of manifests) if (other !== '.' && names.has(name)) folders.add(other)
  }
  return [...folders]
}

/** Finds the lockfile that has the project in the current directory. @returns {Workspace} */
export function readWorkspace() {
  for (let root = '.'; ; root = path.join(root, '..')) {
    const manager = managerIn(root)
    const place = relative(root, '.')
    const lock = manager === undefined ? '' : readText(path.join(root, LOCKFILES[manager]))
    const members = manager === undefined ? [] : ['.', ...membersOf(manager, lock)]
    if (manager !== undefined && members.includes(place)) {
      const manifestOf = (/** @type {string} */ folder) => path.join(root, folder, 'package.json')
      const present = members.filter((folder) => fs.existsSync(manifestOf(folder)))
      const manifests = new Map(present.map((folder) => [folder, readJson(manifestOf(folder))]))
      if (!manifests.has(place)) refuse('package.json is missing: create one that depends on conflux')
      const folders = place === '.' ? [place] : neededFolders(place, manifests)
      const patches = place !== '.' && fs.existsSync(path.join(root, 'patches')) ? ['patches'] : []
      return { manager, root, place, lock, manifests, folders: [...folders, ...patches] }
    }
    if (path.resolve(root) === path.resolve(root, '..'))
      refuse(
        'no package-lock.json or pnpm-lock.yaml lists this project, so the machines could install other versions: run `npm install` or `pnpm install`',
      )
  }
}

/**
 * A dependency on a file outside the workspace, and the copy that the release has.
 *
 * @typedef {{ folder: string, group: string, name: string, spec: string, file: string, copy: string }} Moved
 */

/** Returns how a member names the copy. @param {Moved} moved */
const specOf = ({ folder, copy }) => `file:${path.posix.relative(folder, copy)}`

/** @param {string} text @param {Moved[]} moved */
function npmLockWith(text, moved) {
  const lock = JSON.parse(text)
  for (const one of moved) {
    const { folder, group, name, copy } = one
    Object.assign(lock.packages?.[folder === '.' ? '' : folder]?.[group] ?? {}, { [name]: specOf(one) })
    for (const installed of [`node_modules/${name}`, `${folder}/node_modules/${name}`]) {
      const entry = lock.packages?.[installed]
      if (entry?.resolved?.startsWith('file:')) entry.resolved = `file:${copy}`
    }
  }
  return JSON.stringify(lock, null, 2)
}

/** @param {string} text @param {Moved[]} moved */
function pnpmLockWith(text, moved) {
  let lock = text
  for (const one of moved) {
    const withSpecifier = (/** @type {string} */ entry, /** @type {string} */ folder) =>
      folder === one.folder
        ? entry.replaceAll(`specifier: ${one.spec}\n`, () => `specifier: ${specOf(one)}\n`)
        : entry
    lock = lock.replaceAll(IMPORTERS, (importers) => importers.replaceAll(IMPORTER, withSpecifier))
  }
  // Everything but the specifiers names a file from the root.
  for (const { file, copy } of moved) lock = lock.replaceAll(`file:${file}`, () => `file:${copy}`)
  return lock
}

/**
 * Returns the files that the installation needs. Packages that were installed from files outside the workspace are among them, and the
 * manifests point to those copies.
 *
 * @param {Workspace} workspace @param {string[]} excluded @returns {Map<string, Buffer>}
 */
export function packageFiles({ manager, root, lock, manifests, folders }, excluded) {
  const read = (/** @type {string} */ file) => fs.readFileSync(path.resolve(root, file))
  const isFile = (/** @type {string} */ file) =>
    fs.statSync(path.resolve(root, file), { throwIfNoEntry: false })?.isFile() === true
  const settings = fs
    .readdirSync(root)
    .filter((name) => SETTINGS.test(name) && isFile(name) && !excluded.includes(name))
  const files = new Map(settings.toSorted().map((name) => [name, read(name)]))

  /** @type {Moved[]} */
  const moved = []
  for (const [folder, original] of manifests) {
    const manifest = structuredClone(original)
    for (const group of GROUPS) {
      for (const [name, spec] of Object.entries(manifest[group] ?? {})) {
        const given = /^file:(.+)$/.exec(spec)?.[1]
        if (given === undefined) continue
        const file = relative(root, path.resolve(root, folder, given))
        if (!path.isAbsolute(given) && !file.startsWith('..')) {
          if (isFile(file)) files.set(file, read(file))
        } else if (isFile(file)) {
          const one = { folder, group, name, spec, file, copy: `.packages/${path.basename(file)}` }
          files.set(one.copy, read(file))
          manifest[group][name] = specOf(one)
          moved.push(one)
        } else if (folder === '.' || folders.includes(folder)) {
          refuse(
            `package.json takes ${name} from ${given}, which cannot be uploaded: install it from a .tgz file or a registry`,
          )
        }
      }
    }
    files.set(path.posix.join(folder, 'package.json'), Buffer.from(JSON.stringify(manifest, null, 2)))
  }
  return files.set(
    LOCKFILES[manager],
    Buffer.from((manager === 'npm' ? npmLockWith : pnpmLockWith)(lock, moved)),
  )
}

/** Returns the version of pnpm that the project uses, because another one may refuse its lockfile. @param {string} root */
function pnpmVersion(root) {
  const { stdout } = spawnSync('pnpm --version', { shell: true, cwd: root, encoding: 'utf8' })
  return (
    /^\d+\.\d+\.\d+\S*$/m.exec(stdout)?.[0] ??
    refuse('the project has a pnpm-lock.yaml, but `pnpm --version` fails: put pnpm on the path')
  )
}

/** Returns the text of `INSTALL_FILE`, if the release needs one. The script's argument is a folder for caches. @param {Workspace} workspace */
export function installScript({ manager, root, place, manifests }) {
  if (manager === 'npm' && place === '.') return undefined
  const needsRoot = manifests.get(place).dependencies?.conflux === undefined
  const words =
    manager === 'npm'
      ? [
          'npm ci --omit=dev --no-audit --no-fund --prefer-offline --cache "$1"',
          `--workspace ${quoted(place)}`,
        ]
      : [
          `npm exec --yes --prefer-offline --cache "$1" --package ${quoted(`pnpm@${pnpmVersion(root)}`)} --`,
          'pnpm install --prod --frozen-lockfile --store-dir "$1/pnpm"',
          ...(place === '.' ? [] : [`--filter ${quoted(`{./${place}}...`)}`]),
        ]
  if (needsRoot && place !== '.') words.push(manager === 'npm' ? '--include-workspace-root' : '--filter .')
  return `cd -P "$(dirname "$0")" || exit\nexec ${words.join(' ')}\n`
}
