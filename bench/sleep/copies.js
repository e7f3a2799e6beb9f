/** The peer of a repair, a backup and a purge: a plain copy of the file `rooms`. */
import { execFile } from 'node:child_process'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { directory } from '../launcher/processes.js'

const execute = promisify(execFile)

const fileOf = (/** @type {{ id: string }} */ node, name = 'rooms') => join(directory, node.id, name)

/** Drops one file of each node from the page cache. @param {{ id: string }[]} nodes */
export async function coolCaches(nodes, name = 'rooms') {
  for (const file of nodes.map((node) => fileOf(node, name)).filter(existsSync))
    await execute('dd', [`of=${file}`, 'oflag=nocache', 'conv=notrunc,fdatasync', 'count=0'])
}

/** Returns the milliseconds of a synced copy of a node's file, with a cold cache. The copy skips the file's holes. @param {{ id: string }} node */
export async function timeCopy(node) {
  const copy = join(directory, 'rooms.copy')
  await coolCaches([node])
  const begun = performance.now()
  await execute('cp', ['--reflink=never', fileOf(node), copy])
  await execute('sync', [copy])
  const ms = performance.now() - begun
  rmSync(copy)
  return ms
}
