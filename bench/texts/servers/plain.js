// Applies an update from the standard input, and encodes the document. Prints the milliseconds of processor time for those two steps.
import { buffer } from 'node:stream/consumers'
import * as Y from 'yjs'

const update = await buffer(process.stdin)
const before = process.cpuUsage()
const doc = new Y.Doc()
Y.applyUpdate(doc, update)
Y.encodeStateAsUpdate(doc)
const { user, system } = process.cpuUsage(before)
console.log((user + system) / 1000)
