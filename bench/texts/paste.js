/** Pastes many rows into a sheet, through conflux and with plain Yjs. */
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { stop, until } from '../launcher/processes.js'
import { OwnY as Y, conflux, cpuWithChildren, serverFile } from './service.js'

const ROWS = 60_000

/** The position of the paste among the sheet's two rows. */
export const PLACES = { start: 0, middle: 1, end: 2 }

/** @param {number} count */
const rowsOf = (count) => Array.from({ length: count }, (_, n) => new Y.Map([['n', n]]))

/** Resolves with this process's milliseconds for some work. @param {() => unknown} work */
async function cpuFor(work) {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000
}

/**
 * Returns the milliseconds of two pages, and those of a server that applies their paste and encodes its document.
 *
 * @param {number} place @param {number} count
 */
async function plain(place, count) {
  const [writer, reader] = [new Y.Doc(), new Y.Doc()]
  writer.on('update', (/** @type {Uint8Array} */ update) => Y.applyUpdate(reader, update))
  writer.getArray('rows').push(rowsOf(2))
  const pages = await cpuFor(() => writer.getArray('rows').insert(place, rowsOf(count)))
  const program = fileURLToPath(serverFile('plain.js'))
  const server = Number(execFileSync(process.execPath, [program], { input: Y.encodeStateAsUpdate(writer) }))
  return { pages, server }
}

/** Returns the same for two providers, and for the node with its compaction. @param {number} place @param {number} count @param {import('../launcher/options.js').Run} run */
async function throughRoom(place, count, run) {
  const service = await conflux(run)
  const [writer, reader] = [await service.open('sheet'), await service.open('sheet')]
  /** @param {number} seq */
  async function compacted(seq) {
    while ((await reader.room.query('yjsAfter', [-1, 0])).base.seq < seq) await sleep(250)
  }
  writer.doc.getArray('rows').push(rowsOf(2))
  await compacted(1)

  const before = cpuWithChildren(service.pid)
  const pages = await cpuFor(() => {
    writer.doc.getArray('rows').insert(place, rowsOf(count))
    return until('the paste', () => reader.doc.getArray('rows').length > 2)
  })
  await compacted(2)
  // The process of the compaction counts once it has ended.
  await sleep(500)
  const server = (cpuWithChildren(service.pid) - before) / 1000
  for (const { close } of [writer, reader]) close()
  await stop(service.pid, 'SIGTERM')
  return { pages, server }
}

/** @param {number} place @param {import('../launcher/options.js').Run} run */
export async function measure(place, run) {
  const count = Math.ceil(ROWS * run.scale)
  return [await throughRoom(place, count, run), await plain(place, count)]
}
