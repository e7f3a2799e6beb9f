/** Lets four editors type in each of 100 documents, through conflux or through Hocuspocus. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { HocuspocusProvider, HocuspocusProviderWebsocket } from '@hocuspocus/provider'
import { WebSocket } from 'ws'
import * as Y from 'yjs'
import { percentiles } from '../launcher/figures.js'
import { freePorts, responds, start, stop, until } from '../launcher/processes.js'
import { conflux, cpuWithChildren, serverFile } from './service.js'

const DOCUMENTS = 100
const EDITORS = 4
const KEYSTROKES_PER_SECOND = 2
const WARM_UP_MS = 12_000
const MEASURED_MS = 20_000

/** @typedef {import('./service.js').Subject} Subject */

/** @type {Subject} */
async function hocuspocus() {
  const [port] = await freePorts(1)
  const pid = await start(process.execPath, [fileURLToPath(serverFile('hocuspocus.js')), String(port)])
  await until('Hocuspocus', () => responds(`http://127.0.0.1:${port}`))
  return {
    pid,
    async open(name) {
      const doc = new Y.Doc()
      const socket = new HocuspocusProviderWebsocket({
        url: `ws://127.0.0.1:${port}`,
        WebSocketPolyfill: WebSocket,
      })
      const provider = new HocuspocusProvider({
        name,
        document: doc,
        websocketProvider: socket,
        awareness: null,
      })
      provider.attach()
      await until('a document', () => provider.isSynced)
      return {
        doc,
        close() {
          provider.destroy()
          socket.destroy()
        },
      }
    },
  }
}

export const SUBJECTS = [conflux, hocuspocus]

/** @param {Subject} subject @param {import('../launcher/options.js').Run} run */
export async function measure(subject, run) {
  const service = await subject(run)
  const names = Array.from({ length: DOCUMENTS * EDITORS }, (_, nth) => String(nth % DOCUMENTS))
  const editors = await Promise.all(names.map(service.open))

  // A keystroke advances its editor's clock in Yjs by one, so that clock identifies it. Reading the change itself would be slow.
  const typedAt = new Map(editors.map(({ doc }) => [doc.clientID, /** @type {number[]} */ ([])]))
  const lengths = Array(DOCUMENTS).fill(0)
  /** @type {number[]} */
  let delays = []
  let keystrokes = 0
  let isOver = false
  const typing = editors.map(async ({ doc }, nth) => {
    const text = doc.getText('text')
    doc.on('afterTransaction', ({ local, beforeState, afterState }) => {
      if (local) return
      for (const [client, clock] of afterState)
        for (const time of typedAt.get(client)?.slice(beforeState.get(client) ?? 0, clock) ?? [])
          delays.push(performance.now() - time)
    })
    for (;;) {
      await sleep((2000 * Math.random()) / (KEYSTROKES_PER_SECOND * run.scale))
      if (isOver) return
      typedAt.get(doc.clientID)?.push(performance.now())
      text.insert(text.length, 'a')
      lengths[nth % DOCUMENTS] += 1
      keystrokes += 1
    }
  })

  await sleep(WARM_UP_MS)
  delays = []
  const before = { cpu: cpuWithChildren(service.pid), keystrokes }
  await sleep(MEASURED_MS)
  const cpuUs = (cpuWithChildren(service.pid) - before.cpu) / (keystrokes - before.keystrokes)
  const { p50, p99 } = percentiles(delays)
  isOver = true
  await Promise.all(typing)
  await until('all keystrokes to arrive', () =>
    editors.every(({ doc }, nth) => doc.getText('text').length === lengths[nth % DOCUMENTS]),
  )
  for (const { close } of editors) close()
  await stop(service.pid, 'SIGTERM')
  return { cpuUs, p50, p99 }
}
