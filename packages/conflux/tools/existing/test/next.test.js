// Follows the guide for Next.js in a new project of create-next-app.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { TGZ, addScripts, blockOf, guide, newFolder, openBrowser, textOf } from './support.js'

const LAYOUT = `import { Backend } from './Backend'
export default function Layout({ children }: { children: React.ReactNode }) {
  return <html lang="en"><body><Backend>{children}</Backend></body></html>
}`

test("the guide's steps give a page that the server renders, and that becomes live", async (t) => {
  const page = guide('nextjs.md')
  const folder = newFolder(t)
  folder.run(
    'create-next-app shop --ts --app --no-tailwind --no-eslint --no-src-dir --use-npm --disable-git --yes',
  )
  const before = folder.read('shop/package.json')
  const [install, init] = blockOf(page, 'sh').trim().split('\n')
  folder.run(install.replace('conflux', TGZ), 'shop')
  const installed = folder.read('shop/package.json')
  const printed = folder.run(init, 'shop')
  assert.deepEqual(printed.match(/^wrote .*/gm), [
    'wrote ./backend/app.ts',
    'wrote ./backend/server.ts',
    'wrote ./conflux.toml',
  ])
  assert.ok(before !== installed && folder.read('shop/package.json') === installed)
  assert.throws(
    () => folder.run(`${init} 2>&1`, 'shop'),
    ({ stdout }) => /never overwritten/.test(stdout),
  )

  const port = await freePort(4)
  const origin = `http://localhost:${port + 3}`
  const key = 'k'.repeat(32)
  addScripts(folder, 'shop/package.json', printed, { users: `127.0.0.1:${port}`, origin })
  folder.write({
    'shop/web.key': key,
    'shop/app/layout.tsx': LAYOUT,
    'shop/app/Backend.tsx': blockOf(page, 'tsx'),
    'shop/app/server-client.ts': blockOf(page, 'ts'),
    'shop/app/page.tsx': blockOf(page, 'tsx', 1),
    'shop/app/Messages.tsx': blockOf(page, 'tsx', 2),
  })
  const env = { NEXT_PUBLIC_CONFLUX_URL: `http://127.0.0.1:${port}`, CONFLUX_WEB_KEY: key }
  // No node runs during the build.
  folder.run('npm run build', 'shop', env)
  const backend = folder.start('npm run backend -- --web-key-file web.key', 'shop')
  await backend.ready(`http://127.0.0.1:${port}/readyz`)
  await folder.start(`npm start -- --port ${port + 3} --hostname localhost`, 'shop', env).ready(origin)

  const { open, errors } = await openBrowser(t)
  const visitor = await open(origin)
  await visitor.waitForNetworkIdle()
  await visitor.click('button')
  await until(async () => (await textOf(visitor, 'button')) === '1 messages')
  assert.match(await (await fetch(origin)).text(), /<button>1<!-- --> messages/)
  await backend.prints(/has written "Hello"/)
  assert.deepEqual(errors, [])

  folder.run(
    'npm install --save-dev typescript@^7.1 && npx conflux contract backend/app.ts && npm run build',
    'shop',
    env,
  )
})
