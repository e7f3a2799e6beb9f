import { SQLite } from '@hocuspocus/extension-sqlite'
import { Server } from '@hocuspocus/server'

const port = Number(process.argv[2])
const extensions = [new SQLite({ database: `hocuspocus-${port}.sqlite` })]
await new Server({ address: '127.0.0.1', port, quiet: true, extensions }).listen()
