// Opens three nodes in this process. Each node serves the page on a users' port of its own, and admits guests.

import path from 'node:path'
import conflux from 'conflux'
import { initialState, methods, reduce, views } from './public/game.js'

const game = { initialState, methods, views, reduce }
const given = process.argv.slice(2).map(Number)
const ports = given.length > 0 ? given : [8001, 8002, 8003]
const www = path.join(import.meta.dirname, 'public')

const nodes = ports.map((_, i) =>
  conflux({ ...game, id: `node-${i + 1}`, clusterSize: ports.length, channel: { name: 'memory' } }),
)
const addresses = await Promise.all(
  nodes.map((node, i) => node.listenForUsers({ port: ports[i], guests: true, www })),
)
for (const { host, port } of addresses) console.log(`http://${host}:${port}`)
