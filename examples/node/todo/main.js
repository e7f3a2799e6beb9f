// Starts the nodes, and the development server of Vite for the page.

import { createServer } from 'vite'
import { openNodes } from './nodes.js'

const vite = await createServer({ root: import.meta.dirname })
await vite.listen()
const [page] = vite.resolvedUrls?.local ?? []
const { nodes, token } = await openNodes(vite.config.env.VITE_NODES.split(','), {
  origins: [new URL(page).origin],
})
console.log(`the page: ${page}#token=${token}`)
console.log('press Enter to close a node')
process.stdin.once('data', async () => {
  await nodes[0].close()
  console.log('node-1 is closed; the page continues with node-2 and node-3')
})
