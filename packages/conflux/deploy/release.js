// Builds a release: the project's files, its built page and its variables, under an id that follows from them.

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { LOCAL_URL } from './layout.js'
import { quoted } from './machine.js'
import { KEY_FILE, readText } from './project.js'
import { refuse } from './report.js'

/** @typedef {import('./project.js').Project} Project */
/** @typedef {{ id: string, directory: string }} Release */

const LEFT_OUT = ['data', 'data-dev', 'deploy.json', KEY_FILE]

/** @param {Project} project */
function build({ build: command, variables }) {
  if (command === null) return
  // Windows spells the variable `Path`.
  const name = Object.keys(process.env).find((it) => it.toUpperCase() === 'PATH') ?? 'PATH'
  const env = {
    ...process.env,
    ...variables,
    [name]: `${path.resolve('node_modules/.bin')}${path.delimiter}${process.env[name]}`,
  }
  if (spawnSync(command, { shell: true, stdio: 'inherit', env }).status !== 0)
    refuse(`nothing was deployed, because this failed: ${command}`)
}

/** Lists the files to upload, with forward slashes. @param {string} folder @param {string[]} excluded @returns {string[]} */
function filesIn(folder, excluded) {
  return fs
    .readdirSync(folder)
    .toSorted()
    .flatMap((name) => {
      const file = path.posix.join(folder, name)
      if (excluded.includes(file) || /^(?:node_modules|\.git|\.DS_Store|\.env(?:\..*)?)$/.test(name))
        return []
      // Links are followed, because their targets may lie outside the project.
      const found = fs.statSync(file, { throwIfNoEntry: false })
      return found?.isDirectory() ? filesIn(file, excluded) : found?.isFile() ? [file] : []
    })
}

/**
 * Adds the packages that were installed from files, and points the manifests to those copies.
 *
 * @param {Map<string, Buffer>} files
 */
function includePackageFiles(files) {
  if (!files.has('package-lock.json'))
    refuse('package-lock.json is missing, so the machines could install other versions: run `npm install`')
  const [manifest, lock] = ['package.json', 'package-lock.json'].map((file) => JSON.parse(readText(file)))
  for (const group of ['dependencies', 'optionalDependencies', 'devDependencies']) {
    for (const [name, spec] of Object.entries(manifest[group] ?? {})) {
      const file = /^file:(.+)$/.exec(spec)?.[1]
      if (file === undefined || !(path.isAbsolute(file) || file.startsWith('..'))) continue
      if (!fs.statSync(file, { throwIfNoEntry: false })?.isFile())
        refuse(
          `package.json takes ${name} from ${file}, which cannot be uploaded: install it from a .tgz file or a registry`,
        )
      const copy = `.packages/${path.basename(file)}`
      files.set(copy, fs.readFileSync(file))
      manifest[group][name] = `file:${copy}`
      Object.assign(lock.packages?.['']?.[group] ?? {}, { [name]: `file:${copy}` })
      Object.assign(lock.packages?.[`node_modules/${name}`] ?? {}, { resolved: `file:${copy}` })
    }
  }
  files.set('package.json', Buffer.from(JSON.stringify(manifest, null, 2)))
  files.set('package-lock.json', Buffer.from(JSON.stringify(lock, null, 2)))
}

/** Returns the script that runs a command in the release, with its variables. @param {Project} project */
const launcher = ({ variables, start, app }) => `cd -P "$(dirname "$0")" || exit
${Object.entries({ ...variables, LOCAL_URL })
  .map(([name, value]) => `export ${name}=${quoted(value)}`)
  .join('\n')}
export PATH="$PWD/node_modules/.bin:$PATH"
case $1 in
  start) shift; exec ${start} "$@" ;;
  upgrade) shift; exec conflux upgrade ${quoted(app)} "$@" ;;
  *) exec "$@" ;;
esac
`

/** Builds the page, and writes the release into `directory`. @param {Project} project @param {string} directory @returns {Release} */
export function buildRelease(project, directory) {
  build(project)
  const excluded = [
    ...LEFT_OUT,
    ...project.exclude.map((name) => path.posix.normalize(name).replace(/\/$/, '')),
  ]
  /** @type {Map<string, Buffer>} */
  const files = new Map(filesIn('.', excluded).map((file) => [file, fs.readFileSync(file)]))
  includePackageFiles(files)
  files.set('.run', Buffer.from(launcher(project)))
  const hash = createHash('sha256')
  for (const [file, content] of files) {
    const mode = fs.existsSync(file) && fs.statSync(file).mode & 0o100 ? 0o700 : 0o600
    hash.update(`${file}\0${content.length}\0`).update(content)
    fs.mkdirSync(path.dirname(path.join(directory, file)), { recursive: true })
    fs.writeFileSync(path.join(directory, file), content, { mode })
  }
  return { id: hash.digest('hex').slice(0, 12), directory }
}
