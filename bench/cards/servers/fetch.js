/** Serves the function `fetch` by Node alone. Usage: node fetch.js PORT */
import { serve } from '@hono/node-server'
import { fetch } from './functions.js'

serve({ fetch, hostname: '127.0.0.1', port: Number(process.argv[2]) })
