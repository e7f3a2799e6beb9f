// Publishes the files in the folder PACKAGES as CONTRIBUTING describes, and then acts as a new user who has no Rust.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { freePort, launch } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

const SCOPE = '@acme'
const programs = path.join(import.meta.dirname, '../node_modules/.bin')

/** The folder has no `node_modules` above it. */
const work = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-publish-'))

// A user's shell has none of the variables that `npm test` and the test runner add.
const ADDED =
  /^(npm_(command|package_|lifecycle_|config_(local_prefix|loglevel|user_agent))|NODE_TEST_CONTEXT)/
const hasRust = (folder) => ['cargo', 'rustc'].some((name) => fs.existsSync(path.join(folder, name)))
const isOfProject = (folder) => folder.includes('node_modules')
const env = {
  ...Object.fromEntries(
    Object.entries(process.env).map(([name, value]) => [name, ADDED.test(name) ? undefined : value]),
  ),
  PATH: [path.join(work, 'bin'), ...process.env.PATH.split(path.delimiter)]
    .filter((folder) => !hasRust(folder) && !isOfProject(folder))
    .join(path.delimiter),
  // The caches must not remember an earlier run's packages, which have the same version.
  npm_config_cache: path.join(work, 'npm-cache'),
  XDG_CACHE_HOME: path.join(work, 'cache'),
  XDG_DATA_HOME: path.join(work, 'data'),
  npm_config_userconfig: path.join(work, 'npmrc'),
}

const run = (cwd, program, ...args) => execFileSync(program, args, { cwd, env, encoding: 'utf8' })

let registry, browser

before(async () => {
  fs.mkdirSync(path.join(work, 'bin'))
  fs.symlinkSync(path.join(programs, 'pnpm'), path.join(work, 'bin/pnpm'))
  const address = `127.0.0.1:${await freePort()}`
  const config = {
    storage: path.join(work, 'storage'),
    max_body_size: '200mb',
    packages: { [`${SCOPE}/*`]: { access: '$all', publish: '$all' } },
    log: { type: 'stdout', level: 'warn' },
  }
  fs.writeFileSync(path.join(work, 'verdaccio.json'), JSON.stringify(config))
  registry = launch(['--config', 'verdaccio.json', '--listen', address], {
    program: path.join(programs, 'verdaccio'),
    cwd: work,
  })
  await registry.ready(`http://${address}/-/ping`)

  // Only the scope comes from this registry. All other settings stay those of the machine.
  const own = execFileSync('npm', ['config', 'get', 'userconfig'], { encoding: 'utf8' }).trim()
  const settings = fs.existsSync(own) ? fs.readFileSync(own, 'utf8') : ''
  const added = `${SCOPE}:registry=http://${address}/\n//${address}/:_authToken=any\n`
  fs.writeFileSync(env.npm_config_userconfig, `${settings}\n${added}`, { mode: 0o600 })

  const files = fs.readdirSync(process.env.PACKAGES)
  for (const pattern of [/^acme-conflux-[a-z]/, /^acme-conflux-\d/, /^acme-create-/]) {
    for (const file of files.filter((name) => pattern.test(name)))
      run(process.env.PACKAGES, 'npm', 'publish', '--loglevel', 'error', `./${file}`)
  }
  browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
})

after(async () => {
  await browser?.close()
  await registry?.stop()
  fs.rmSync(work, { recursive: true, force: true })
})

for (const manager of ['npm', 'pnpm']) {
  test(`${manager} create gives a running application, whose imports say conflux`, async (t) => {
    const folder = path.join(work, `with-${manager}`)
    const project = path.join(folder, 'my-app')
    fs.mkdirSync(folder)
    const start = performance.now()
    // npm asks before it installs the package.
    const consent = manager === 'npm' ? ['--yes'] : []
    const printed = run(folder, manager, 'create', ...consent, `${SCOPE}/conflux`, 'my-app')
    assert.ok(printed.includes(`cd my-app && ${manager} install && ${manager} run dev`), printed)
    run(project, manager, 'install')
    const dev = launch(['run', 'dev'], {
      program: manager,
      cwd: project,
      env: { ...env, NODES_PORT: String(await freePort(3)) },
      group: true,
    })
    t.after(() => dev.stop())
    const [, url] = await dev.prints(/^the page: (\S+)\n/m)
    const page = await browser.newPage({ type: 'window' })
    page.setDefaultTimeout(120_000)
    await page.goto(url)
    await page.locator('[name=name]').fill('Anna')
    await page.locator('button::-p-text(Join)').click()
    await page.waitForSelector('::-p-text(0 of 1 voted)')
    t.diagnostic(`a player has joined after ${Math.round((performance.now() - start) / 1000)} s`)
    await page.close()

    const { dependencies } = JSON.parse(fs.readFileSync(path.join(project, 'package.json'), 'utf8'))
    assert.match(dependencies.conflux, /^npm:@acme\/conflux@\^3/)
    assert.match(fs.readFileSync(path.join(project, 'src/main.tsx'), 'utf8'), /from 'conflux\/users'/)
    run(project, manager, 'run', 'build')
    run(project, manager, 'test')
  })
}

test('the package also works under its own name, with its addon and its time zones', () => {
  const project = path.join(work, 'direct')
  fs.mkdirSync(project)
  fs.writeFileSync(path.join(project, 'package.json'), '{ "type": "module" }')
  fs.writeFileSync(
    path.join(project, 'app.js'),
    `import '${SCOPE}/conflux/zones'
    export const initialState = {}
    export const mutations = {
      hour: () => new Intl.DateTimeFormat('en-US', { timeZone: 'Asia/Tokyo', hour: 'numeric', hourCycle: 'h23' }).format(0),
    }`,
  )
  fs.writeFileSync(
    path.join(project, 'main.js'),
    `import { start } from '${SCOPE}/conflux/testing'
    import * as app from './app.js'
    for (const site of [await start('app.js'), await start(app)]) {
      console.log(await site.perform('hour', []))
      await site.close()
    }`,
  )
  run(project, 'npm', 'install', '--no-audit', '--no-fund', `${SCOPE}/conflux`)
  assert.equal(run(project, 'node', 'main.js'), '09\n09\n')
})
