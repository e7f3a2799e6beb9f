// Adds conflux to projects of npm and pnpm, alone and in workspaces, and runs `dev`, a unit test, and a release as a machine would.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { connect } from 'conflux/users/http'
import { TGZ, addScripts, blockOf, guide, newFolder } from './support.js'

const UNIT_TEST = `import assert from 'node:assert/strict'
import { start } from 'conflux/testing'
const site = await start(new URL('backend/app.ts', import.meta.url))
await site.as('anna').perform('post', ['hello'])
assert.equal(site.effects('notify').length, 1)
await site.close()`

const BUILD_RELEASE = `const deploy = new URL('deploy/', import.meta.resolve('conflux/package.json'))
const { readProject } = await import(new URL('project.js', deploy))
const { buildRelease } = await import(new URL('release.js', deploy))
buildRelease(readProject(), process.argv[2])`

const MANAGERS = {
  npm: { add: `npm install --no-audit --no-fund ${TGZ}`, exec: 'npx', member: '*' },
  pnpm: { add: `pnpm add --allow-build=esbuild ${TGZ}`, exec: 'pnpm exec', member: 'workspace:*' },
}

async function assertServes(program, users) {
  await program.ready(`http://127.0.0.1:${users}/readyz`)
  await connect(`http://127.0.0.1:${users}`, { guest: 'g'.repeat(32) }).perform('post', ['hello'])
  await program.prints(/has written "hello"/)
  await program.stop()
}

for (const [manager, isWorkspace] of [
  ['pnpm', false],
  ['pnpm', true],
  ['npm', true],
]) {
  test(`${isWorkspace ? 'a workspace' : 'a project'} of ${manager} runs, tests and deploys its backend`, async (t) => {
    const { add, exec, member } = MANAGERS[manager]
    const folder = newFolder(t)
    const app = isWorkspace ? 'source/apps/my shop' : 'source'
    const dependencies = isWorkspace ? { '@shop/rules': member } : {}
    folder.write({
      [`${app}/package.json`]: { name: 'shop', private: true, dependencies },
      [`${app}/.next/big`]: 'built',
    })
    if (isWorkspace) {
      folder.write({
        'source/package.json': {
          private: true,
          ...(manager === 'npm' && { workspaces: ['apps/*', 'packages/*'] }),
        },
        'source/packages/rules/package.json': {
          name: '@shop/rules',
          version: '1.0.0',
          type: 'module',
          main: 'index.js',
          dependencies: { ms: '^2' },
        },
        'source/packages/rules/index.js': "import ms from 'ms'\nexport const MINUTE = ms('1m')",
        'source/apps/admin/package.json': {
          name: 'admin',
          private: true,
          dependencies: { 'is-number': '^7' },
        },
        'source/apps/admin/private.js': 'not for the nodes',
        ...(manager === 'pnpm' && {
          'source/pnpm-workspace.yaml': 'packages:\n  - apps/*\n  - packages/*\n',
        }),
      })
      folder.run(`${manager} install`, 'source')
    }
    folder.run(add, app)
    const printed = folder.run(`${exec} conflux init`, app)
    const port = await freePort(6)
    addScripts(folder, `${app}/package.json`, printed, { users: `127.0.0.1:${port}` })
    if (isWorkspace) {
      for (const file of [`${app}/backend/app.ts`, `${app}/backend/server.ts`])
        folder.write({
          [file]: `import { MINUTE } from '@shop/rules'\nif (MINUTE !== 60_000) throw new Error('wrong')\n${folder.read(file)}`,
        })
    }
    await assertServes(folder.start(`${manager} run backend`, app), port)

    const settings = { ...JSON.parse(blockOf(guide('nextjs.md'), 'json')), keep: false }
    settings.exclude.push(isWorkspace ? '../../.npmrc' : '.npmrc')
    folder.write({
      'source/.npmrc': '# This file has a secret.',
      [`${app}/unit.mjs`]: UNIT_TEST,
      [`${app}/release.mjs`]: BUILD_RELEASE,
      [`${app}/deploy.json`]: settings,
    })
    folder.run('node unit.mjs', app)
    folder.run(`node release.mjs ${folder.at('release')}`, app)
    fs.renameSync(folder.at('source'), folder.at('gone'))
    const files = new Set(
      fs.readdirSync(folder.at('release'), { recursive: true }).map((file) => path.basename(file)),
    )
    assert.deepEqual(
      ['big', '.npmrc', 'private.js', 'deploy.json', 'node_modules'].filter((name) => files.has(name)),
      [],
    )

    folder.run(`sh release/.run sh ${folder.at('release/.install')} ${folder.at('cache')}`)
    assert.equal(folder.run('find release -path "*/node_modules/is-number" -not -path "*/.pnpm/*"'), '')
    const flags = `--users 127.0.0.1:${port + 3} --http 127.0.0.1:${port + 4} --listen 127.0.0.1:${port + 5}`
    await assertServes(folder.start(`sh release/.run start ${flags}`), port + 3)
  })
}

test('a new project installs and passes its tests with pnpm', (t) => {
  const folder = newFolder(t)
  folder.run('conflux init my-app')
  folder.run('pnpm install && pnpm test', 'my-app')
})

test('a new project installs and builds with Yarn', (t) => {
  const folder = newFolder(t)
  folder.run('conflux init my-app')
  // Yarn does not read npm's settings, and under CI it would refuse to write a lockfile.
  const registry = new URL(folder.run('npm config get registry'))
  folder.run('yarn install && yarn build', 'my-app', {
    YARN_NPM_REGISTRY_SERVER: registry.href,
    YARN_UNSAFE_HTTP_WHITELIST: registry.hostname,
    YARN_ENABLE_IMMUTABLE_INSTALLS: 'false',
    YARN_ENABLE_TELEMETRY: 'false',
    YARN_GLOBAL_FOLDER: folder.at('yarn'),
  })
})
