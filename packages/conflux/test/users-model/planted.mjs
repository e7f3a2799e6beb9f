import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { pathToFileURL } from 'node:url'

/** Returns the exports of a copy of the client in which one text of one file is replaced. */
export async function withBug(t, file, text, replacement) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-planted-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  fs.cpSync(new URL('../../browser', import.meta.url), folder, { recursive: true })
  const source = fs.readFileSync(path.join(folder, file), 'utf8')
  assert.ok(source.includes(text), `${file} no longer has ${text}`)
  fs.writeFileSync(path.join(folder, file), source.replace(text, replacement))
  const load = (name) => import(pathToFileURL(path.join(folder, name)))
  return { ...(await load('users.js')), ...(await load('users-offline.js')) }
}
