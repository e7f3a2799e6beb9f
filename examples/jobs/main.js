// Runs the queue inside Node. The leader calls `sendMail` for each pending job.

import conflux from 'conflux'
import { sendMail } from './mail.js'
import * as queue from './queue.js'

const { PORT = '8001', DATA = 'data' } = process.env

const node = conflux({
  ...queue,
  id: 'a',
  clusterSize: 1,
  channel: { name: 'memory' },
  disk: DATA,
  runEffects: { mail: sendMail },
})
const { host, port } = await node.listen({ port: Number(PORT) })
console.log(`http://${host}:${port}`)

console.error(await node.stopped())
process.exit(1)
