// Starts the nodes. Each serves the built page, too: `node serve.js DIRECTORY`.

import { loadEnv } from 'conflux/env'
import { openNodes } from './nodes.js'

loadEnv('production')
const addresses = String(process.env.VITE_NODES).split(',')
const { token } = await openNodes(addresses, { www: process.argv[2] })
console.log(`the page: ${addresses.map((address) => `${address}/#token=${token}`).join(' or ')}`)
