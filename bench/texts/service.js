/** Starts conflux with the kind of room for texts, and measures the processor time of a service. */
import { readFileSync, readdirSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { startCluster } from '../launcher/cluster.js'
import { cpuOf, fail, until } from '../launcher/processes.js'

// The package has its own copy of Yjs, and a provider takes only documents of that copy.
const require = createRequire(new URL('../../packages/conflux/package.json', import.meta.url))
const { provide } = require(fileURLToPath(new URL('../../packages/conflux/cjs/yjs.js', import.meta.url)))
/** @type {typeof import('yjs')} */
export const OwnY = require('yjs')

/**
 * @typedef {object} Service
 * @property {number} pid
 * @property {(name: string) => Promise<{ doc: import('yjs').Doc, close: () => void, room?: any }>} open resolves once the document is loaded
 */

/** @typedef {(run: import('../launcher/options.js').Run) => Promise<Service>} Subject */

/** @param {string} name */
export const serverFile = (name) => new URL(`servers/${name}`, import.meta.url)

let clusters = 0

/** @type {Subject} */
export async function conflux(run) {
  const programs = { subject: 'one', conflux: run.conflux, server: '' }
  const flags = ['--server', fileURLToPath(serverFile('functions.js'))]
  const { nodes, signIn } = await startCluster(programs, serverFile('app.js'), flags, [`n${clusters++}`])
  return {
    pid: nodes[0].pid,
    async open(name) {
      const client = await signIn()
      const doc = new OwnY.Doc()
      const room = client.room(`doc/${name}`)
      const provider = provide(room, doc, { onError: fail })
      await until('a document', () => provider.status() === 'ready')
      return {
        doc,
        room,
        close() {
          provider.close()
          client.close()
        },
      }
    },
  }
}

/** Returns the microseconds of the children that a process has had, and that have ended. @param {number} pid */
function cpuOfEnded(pid) {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[13]) + Number(fields[14])) * 10_000
}

/** Returns the processor time of a process and of its children, such as the server functions. @param {number} pid @returns {number} */
export function cpuWithChildren(pid) {
  const lists = readdirSync(`/proc/${pid}/task`).map((thread) => {
    try {
      return readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8')
    } catch {
      // The thread has ended.
      return ''
    }
  })
  const children = lists.join(' ').split(' ').filter(Boolean).map(Number)
  return children.reduce((sum, child) => sum + cpuWithChildren(child), cpuOf(pid) + cpuOfEnded(pid))
}
