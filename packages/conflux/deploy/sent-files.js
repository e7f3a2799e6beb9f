// Sends the local files that an operator's command reads to the machine that runs it, and fetches the way back of an import.

import { createHash } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { pipeline } from 'node:stream/promises'
import { FILES } from './layout.js'
import { quoted } from './machine.js'
import { ignoreInGit } from './private-files.js'
import { reminding } from './report.js'

/** @typedef {import('./machine.js').Machine} Machine */

/**
 * @typedef {object} SentFile
 * @property {number} position its place among the arguments
 * @property {string} local its name as the operator has typed it
 * @property {string} directory on the machine. The same content gets the same one, so that an interrupted import can resume
 * @property {string} remote its path on the machine
 */

const UNDO = '.undo'

/** npm runs a script in the project's directory, and remembers the operator's. @param {string} file */
const resolved = (file) => path.resolve(process.env.INIT_CWD ?? '', file)

/** @param {string} file */
const isFile = (file) => fs.statSync(resolved(file), { throwIfNoEntry: false })?.isFile() === true

/** The options of `conflux edit` that take no value. */
const EDIT_SWITCHES = new Set(['--dry-run', '--'])

/**
 * Returns whether the word at a position is one that can name a command's input.
 *
 * @param {string[]} words
 * @param {number} position
 */
function isInput(words, position) {
  const before = words[position - 1] ?? ''
  if (words[0] !== 'edit') return ['import', '--rooms'].includes(before)
  // The patch may stand anywhere, and a room or a reason may happen to be the name of a file.
  const isValue = /^--[^=]*$/.test(before) && !EDIT_SWITCHES.has(before)
  return position > 0 && !isValue
}

/** Returns the local file that a command reads, if it has one. @param {string[]} words @returns {Promise<SentFile | undefined>} */
export async function fileToSend(words) {
  const position = words.findIndex((word, nth) => isInput(words, nth) && isFile(word))
  if (position === -1) return undefined
  const local = words[position]
  const hash = createHash('sha256').update(path.basename(local))
  await pipeline(fs.createReadStream(resolved(local)), hash)
  const directory = `${FILES}/sent/${hash.digest('hex').slice(0, 32)}`
  return { position, local, directory, remote: `${directory}/input` }
}

/** Copies the file to the machine, with the way back of an earlier import. @param {Machine} machine @param {SentFile} file */
export async function send(machine, { local, directory, remote }) {
  await machine.run(
    'keep the file',
    `install -d -m 700 -o conflux -g conflux ${FILES} ${FILES}/sent ${directory}`,
  )
  for (const suffix of ['', UNDO].filter((end) => isFile(local + end)))
    await reminding(`sending ${local}${suffix}`, () =>
      machine.send(resolved(local + suffix), remote + suffix),
    )
}

/**
 * Fetches the way back that an import has saved, and removes the machine's copies. If the connection fails, they stay
 * until the same command runs again.
 *
 * @param {Machine} machine @param {SentFile} file
 */
export async function takeBack(machine, { local, directory, remote }) {
  const { status } = await machine.attempt(`[ -e ${quoted(remote + UNDO)} ]`, false)
  const isNew = status === 0 && !isFile(local + UNDO)
  if (isNew) {
    ignoreInGit(resolved(local + UNDO))
    await reminding(`fetching ${local}${UNDO}`, () => machine.fetch(remote + UNDO, resolved(local + UNDO)))
  }
  await machine.run('remove the file', `rm -rf ${directory}`)
}
