// Runs a backend in Deno, where each child process needs permissions of its own.
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { connect } from 'conflux/users/http'
import { TGZ, newFolder } from './support.js'

const DENO = 'deno run --allow-all'

const UNIT_TEST = `import { start } from 'conflux/testing'
const site = await start(new URL('backend/app.ts', import.meta.url))
await site.as('anna').perform('post', ['hello'])
await site.close()`

test('Deno runs a unit test, and dev with server functions', async (t) => {
  const folder = newFolder(t)
  const env = { DENO_DIR: folder.at('cache'), DENO_NO_UPDATE_CHECK: '1' }
  folder.write({ 'package.json': { private: true, type: 'module' }, 'unit.js': UNIT_TEST })
  folder.run(`npm install --no-audit --no-fund ${TGZ} && npx conflux init`)
  folder.run(`${DENO} unit.js`, '.', env)

  const users = `127.0.0.1:${await freePort(3)}`
  const flags = `--watch --server backend/server.ts --users ${users} --devtools off`
  const program = folder.start(
    `${DENO} node_modules/conflux/bin/conflux.js dev backend/app.ts ${flags}`,
    '.',
    env,
  )
  await program.ready(`http://${users}/readyz`)
  await connect(`http://${users}`, { guest: 'g'.repeat(32) }).perform('post', ['hello'])
  await program.prints(/has written "hello"/)
})
