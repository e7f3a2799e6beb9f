// Keeps the files that hold users' data or keys out of releases, and out of git.

import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'

/** The first bytes of the files that commands write with users' data, whatever their names. */
const BEGINNINGS = [
  // A backup, and an incident.
  'conflux\u0000',
  'conflux\u0001',
  // An export or an undo file without rooms.
  '{"export":{"format":',
]

/** The same for an export with rooms, a progress file, and the output of `conflux state`. */
const FIRST_LINE =
  /^\{(?:"room":".*","version":\d+,"state":|"import":"[^"]+","calls":"|"index":\d+,(?:"time":".*)?"state":)/

const START_BYTES = 1024

/** Returns whether a command of conflux has written users' data into this file. @param {string} file */
export function holdsUsersData(file) {
  if (file.endsWith('.replay.jsonl')) return true
  const bytes = Buffer.alloc(START_BYTES)
  const descriptor = fs.openSync(file, 'r')
  try {
    const start = bytes.toString('utf8', 0, fs.readSync(descriptor, bytes))
    return BEGINNINGS.some((beginning) => start.startsWith(beginning)) || FIRST_LINE.test(start)
  } finally {
    fs.closeSync(descriptor)
  }
}

/** Makes git ignore a file, if it lies in a repository that does not ignore it yet. @param {string} file */
export function ignoreInGit(file) {
  const { dir, base } = path.parse(path.resolve(file))
  const { status } = spawnSync('git', ['check-ignore', '--quiet', '--no-index', `./${base}`], { cwd: dir })
  // Outside a repository, the status is 128.
  if (status !== 1) return
  fs.appendFileSync(path.join(dir, '.gitignore'), `\n/${base.replaceAll(/[\\*?[ ]/g, '\\$&')}\n`)
}

/** Like `ignoreInGit`, for the file to which the shell has redirected standard output. Only Linux reveals its name. */
export function ignoreOutputInGit() {
  if (process.platform !== 'linux' || !fs.fstatSync(1).isFile()) return
  const file = fs.readlinkSync('/proc/self/fd/1')
  if (fs.existsSync(file)) ignoreInGit(file)
}
