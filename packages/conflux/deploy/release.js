// Builds a release: the project's files, its built page and its variables, under an id that follows from them.

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { LOCAL_URL } from './layout.js'
import { quoted } from './machine.js'
import { INSTALL_FILE, installScript, packageFiles, readWorkspace } from './packages.js'
import { holdsUsersData } from './private-files.js'
import { KEY_FILE } from './project.js'
import { refuse, say } from './report.js'

/** @typedef {import('./project.js').Project} Project */
/** @typedef {{ id: string, directory: string }} Release */

const LEFT_OUT = ['data', 'data-dev', 'data-conflux', 'deploy.json', KEY_FILE]

/** @param {Project} project @param {string} root of its workspace */
function build({ build: command, variables }, root) {
  if (command === null) return
  // Windows spells the variable `Path`.
  const name = Object.keys(process.env).find((it) => it.toUpperCase() === 'PATH') ?? 'PATH'
  const env = {
    ...process.env,
    ...variables,
    [name]: [
      path.resolve('node_modules/.bin'),
      path.resolve(root, 'node_modules/.bin'),
      process.env[name],
    ].join(path.delimiter),
  }
  if (spawnSync(command, { shell: true, stdio: 'inherit', env }).status !== 0)
    refuse(`nothing was deployed, because this failed: ${command}`)
}

/** Lists the files to upload, from the root and with forward slashes. @param {string} root @param {string} folder @param {string[]} excluded @returns {string[]} */
function filesIn(root, folder, excluded) {
  return fs
    .readdirSync(path.join(root, folder))
    .toSorted()
    .flatMap((name) => {
      const file = path.posix.join(folder, name)
      if (excluded.includes(file) || /^(?:node_modules|\.git|\.DS_Store|\.env(?:\..*)?)$/.test(name))
        return []
      // Links are followed, because their targets may lie outside the project.
      const found = fs.statSync(path.join(root, file), { throwIfNoEntry: false })
      if (found?.isDirectory()) return filesIn(root, file, excluded)
      if (!found?.isFile()) return []
      if (!holdsUsersData(path.join(root, file))) return [file]
      say(`${file} is not uploaded, because it holds users' data`)
      return []
    })
}

/** Returns the script that runs a command in the release, with its variables. @param {Project} project @param {string} place its folder in the release */
const launcher = ({ variables, start, app }, place) => `cd -P "$(dirname "$0")" || exit
${Object.entries({ ...variables, LOCAL_URL })
  .map(([name, value]) => `export ${name}=${quoted(value)}`)
  .join('\n')}
export PATH="$PWD/node_modules/.bin:$PATH"
${place === '.' ? '' : `cd ./${quoted(place)} || exit\nPATH="$PWD/node_modules/.bin:$PATH"\n`}case $1 in
  start) shift; exec ${start} "$@" ;;
  upgrade) shift; exec conflux upgrade ${quoted(app)} "$@" ;;
  *) exec "$@" ;;
esac
`

/** Builds the page, and writes the release into `directory`. @param {Project} project @param {string} directory @returns {Release} */
export function buildRelease(project, directory) {
  const workspace = readWorkspace()
  const { root, place } = workspace
  build(project, root)
  const excluded = [...LEFT_OUT, ...project.exclude].map((name) =>
    path.posix.join(place, name).replace(/\/$/, ''),
  )
  const names = workspace.folders.flatMap((folder) => filesIn(root, folder, excluded))
  /** @type {Map<string, Buffer>} */
  const files = new Map(names.map((file) => [file, fs.readFileSync(path.join(root, file))]))
  for (const [file, content] of packageFiles(workspace, excluded)) files.set(file, content)
  const install = installScript(workspace)
  if (install !== undefined) files.set(INSTALL_FILE, Buffer.from(install))
  files.set('.run', Buffer.from(launcher(project, place)))
  const hash = createHash('sha256')
  for (const [file, content] of files) {
    const original = fs.statSync(path.join(root, file), { throwIfNoEntry: false })
    const mode = original !== undefined && original.mode & 0o100 ? 0o700 : 0o600
    hash.update(`${file}\0${content.length}\0`).update(content)
    fs.mkdirSync(path.dirname(path.join(directory, file)), { recursive: true })
    fs.writeFileSync(path.join(directory, file), content, { mode })
  }
  return { id: hash.digest('hex').slice(0, 12), directory }
}
