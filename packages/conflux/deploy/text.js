// Reads the text files of a project.

import fs from 'node:fs'
import { refuse } from './report.js'

/** The encodings that a byte-order mark names, by its first byte. These bytes never occur in UTF-8. */
const MARKED = new Map([
  [0xff, 'utf-16le'],
  [0xfe, 'utf-16be'],
])

/**
 * Reads UTF-8, or UTF-16 with a byte-order mark, and ends each line with `\n`. No message quotes the file, which may be secret.
 *
 * @param {string} file
 */
export function readText(file) {
  const bytes = fs.readFileSync(file)
  const notText = () => refuse(`${file} is not UTF-8 text: save it as UTF-8`)
  let text
  try {
    text = new TextDecoder(MARKED.get(bytes[0]) ?? 'utf-8', { fatal: true }).decode(bytes)
  } catch {
    return notText()
  }
  // NUL is valid Unicode, but text files do not contain it.
  return text.includes('\0') ? notText() : text.replaceAll(/\r\n?/g, '\n')
}
