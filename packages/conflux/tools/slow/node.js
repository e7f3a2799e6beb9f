import conflux from 'conflux'
import * as words from './words.js'

async function open() {
  const node = conflux({ id: 'a', clusterSize: 1, channel: { name: 'memory' }, ...words })
  const { host, port, token } = await node.listen({ port: 0, cors: '*' })
  return { node, url: `http://${host}:${port}`, token }
}

/** Returns the node of this process. It is kept in a global, because Next.js can load a module once for each route. */
export const openNode = () => (globalThis.openingNode ??= open())
