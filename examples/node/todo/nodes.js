import conflux from 'conflux'
import * as todo from './todo.js'

/**
 * Opens a cluster in this process. Each node serves HTTP at one of the addresses. Resolves with the nodes, and with the token that
 * their pages need.
 *
 * @param {string[]} addresses
 * @param {{ origins?: string[], www?: string }} options `origins`: other pages that may call the nodes. `www`: the directory of a page
 *   that each node serves
 */
export async function openNodes(addresses, { origins = [], www }) {
  const nodes = addresses.map((_, i) =>
    conflux({
      ...todo,
      id: `node-${i + 1}`,
      clusterSize: addresses.length,
      channel: { name: 'memory' },
    }),
  )
  // A page that one node serves calls the other nodes, too.
  const cors = [...addresses, ...origins]
  const [{ token }] = await Promise.all(
    nodes.map((node, i) => {
      const { hostname, port } = new URL(addresses[i])
      return node.listen({ host: hostname, port: Number(port), cors, www })
    }),
  )
  return { nodes, token }
}
