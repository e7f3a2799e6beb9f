// Tests the packed files of one platform. `cargo xtask release --test` sets these variables:
//
// PLATFORM and PACKAGES name the files. RUNNER has the words of an emulator or loader, one on each line. PLATFORM_NODE is
// that platform's Node, unless this one is.
import assert from 'node:assert/strict'
import { execFileSync, execSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { eventually, freePort } from '../../../packages/conflux/lib/launcher.js'

const { PLATFORM, PACKAGES, RUNNER, PLATFORM_NODE } = process.env
const source = (name) => fs.readFileSync(path.join(import.meta.dirname, '../../..', name), 'utf8')
const { version } = JSON.parse(source('packages/conflux/package.json'))
const [system, cpu, libc] = PLATFORM.split('-')
const NAME = `conflux-${version}-${PLATFORM}`
const runner = RUNNER ? RUNNER.split('\n') : []
// Vite fails in a directory with a short name of Windows, such as RUNNER~1.
const work = fs.mkdtempSync(path.join(fs.realpathSync.native(os.tmpdir()), 'conflux é '))
const PROGRAM = [...runner, path.join(work, NAME, system === 'win32' ? 'conflux.exe' : 'conflux')]
const NODE = PLATFORM_NODE ? [...runner, PLATFORM_NODE] : [process.execPath]
const children = []
delete process.env.NODE_TEST_CONTEXT
process.chdir(work)
process.umask(0o022)

const sha256 = (bytes) => createHash('sha256').update(bytes).digest('hex')
const shell = (line, cwd) => execSync(line, { cwd, encoding: 'utf8', stdio: 'pipe' })

/** Writes files with the line ends of the platform. */
function write(files) {
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(name), { recursive: true })
    fs.writeFileSync(name, system === 'win32' ? text.replaceAll('\n', '\r\n') : text)
  }
}

/** The streams are files, because Node under Wine cannot use this system's pipes. */
function start([program, ...args], input = '') {
  const files = ['in', 'out', 'err'].map((name) => `streams/${children.length}.${name}`)
  write({ [files[0]]: input })
  const stdio = files.map((file, nth) => fs.openSync(file, nth === 0 ? 'r' : 'w'))
  const child = spawn(program, args, { stdio, timeout: 600_000, killSignal: 'SIGKILL' })
  stdio.forEach(fs.closeSync)
  children.push(child)
  return Object.assign(child, {
    exited: once(child, 'exit'),
    output: (nth) => fs.readFileSync(files[nth], 'utf8'),
  })
}

/** Returns the standard output and the standard error. */
async function run(command, { input, status = 0 } = {}) {
  const child = start(command, input)
  assert.deepEqual(
    await child.exited,
    [status, null],
    `${command.join(' ')}\n${child.output(1)}${child.output(2)}`,
  )
  return [child.output(1), child.output(2)]
}

const kill = (...some) => Promise.all(some.map((child) => (child.kill('SIGKILL'), child.exited)))

/** After a timeout, a wait shows the logs of the three newest programs. */
const WAIT = {
  timeout: 90_000,
  seen: () =>
    children
      .slice(-3)
      .map((child) => child.output(2))
      .join('\n'),
}

before(() => {
  const archive = `${NAME}.${system === 'win32' ? 'zip' : 'tar.gz'}`
  const sums = fs.readFileSync(path.join(PACKAGES, 'SHA256SUMS'), 'utf8')
  for (const name of [archive, `${NAME}.tgz`]) {
    fs.copyFileSync(path.join(PACKAGES, name), name)
    assert.ok(sums.includes(`${sha256(fs.readFileSync(name))}  ${name}\n`), `the checksum of ${name}`)
  }
  if (system === process.platform) execFileSync('tar', ['-xf', archive])
  else execFileSync('python3', ['-m', 'zipfile', '-e', archive, '.'])
  write({ 'words.js': source('examples/words/app.js'), 'www/assets/a.txt': 'public' })
})

after(async () => {
  await kill(...children)
  process.chdir(os.tmpdir())
  fs.rmSync(work, { recursive: true, maxRetries: 10 })
})

test("the manual's session gives the manual's output and digest", async () => {
  write({ 'list.js': source('examples/list/app.js') })
  const [output, log] = await run([...PROGRAM, 'dev', 'list.js'], {
    input: source('examples/list/input.lines'),
  })
  assert.equal(output, source('examples/list/output.expected'))
  assert.deepEqual(log.match(/\b[\da-f]{32}$/gm), source('docs/how-it-works.md').match(/\b[\da-f]{32}$/gm))
})

/** Returns the results of expressions in a script, as texts. */
async function evaluate(expressions) {
  write({
    'expressions.js': `const text = (it) => (typeof it === 'object' ? JSON.stringify(it) : Object.is(it, -0) ? '-0' : String(it))
      const all = [${expressions.map((expression) => `(random) => (${expression})`).join(',\n')}]
      export const initialState = 0, reduce = (state) => state
      export const methods = { go({ random }, nth) { try { return [text(all[nth](random))] } catch (error) { return [String(error)] } } }`,
  })
  const [output] = await run([...PROGRAM, 'dev', 'expressions.js', '--nodes', '1', '--no-check'], {
    input: expressions.map((_, nth) => `go ${nth}\n`).join(''),
  })
  return output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).action[0])
}

test('recorded expressions give their recorded results', async () => {
  const lines = source('crates/script/tests/fixtures/rules.txt')
    .trim()
    .split('\n')
    .slice(1)
    .filter((line) => !/random\(|uuid|\.now\(|Date\(\)/.test(line))
  const expressions = lines.map((line) => line.split('  =>  ')[0])
  assert.deepEqual(
    (await evaluate(expressions)).map((result, nth) => `${expressions[nth]}  =>  ${JSON.stringify(result)}`),
    lines,
  )
})

/** Expressions of an integer `n` and a fraction `x`, each with the hash of its 5,000 results on x86-64 Linux. */
const NUMBERS = {
  'x * x + x / 3, x * 1e300 % 7.3, Math.sqrt(x), Math.fround(x), Math.round(-x), x * 1e12 | 0':
    '8f59129f280d',
  'Math.sin(x), Math.tan(x * 1e9), Math.exp(x % 40), Math.log(x), Math.cbrt(x), Math.pow(x, 1.7), Math.hypot(x, n)':
    '3df81205a285',
  'x.toFixed(n % 20), x.toPrecision(1 + n % 30), x.toString(2 + n % 35), parseFloat(`${x}e${n % 640 - 330}`)':
    '6221618b0bee',
  'JSON.parse(`[${x}e${n % 640 - 330}, ${9007199254740993n + BigInt(n)}, ${x}${n}0000000000000000000001]`)':
    'ae76447dfb51',
  'Date.UTC(1970, 0, 213503982336, 0, 0, 0, -18446744073709552000 + n * 4096), new Date(x * 1e11 - 5e13).toString()':
    'bcd956c574f5',
  '(n % 21 - 10) ** (n % 16), 2 ** (n % 2000 - 1000), (n * 9973) ** 2': '3ce4d082aea8',
}

test('numbers are computed, parsed and printed as on x86-64 Linux', async () => {
  const hashes = {}
  for (const expression of Object.keys(NUMBERS)) {
    const part = (nth) =>
      `Array.from({ length: 100 }, (_, i) => { const n = ${nth}e2 + i, x = (n * 7919 % 10007 + 1) / 9.973; return [${expression}] })`
    const results = await evaluate(Array.from({ length: 50 }, (_, nth) => part(nth)))
    assert.ok(
      results.every((result) => result.startsWith('[[')),
      results[0],
    )
    hashes[expression] = sha256(results.join()).slice(0, 12)
  }
  assert.deepEqual(hashes, NUMBERS)
})

test('endless recursion and loops fail only their call', async () => {
  write({
    'endless.js': `const deeper = () => [0].map(deeper)
      export const initialState = 0, reduce = (state, action) => (action === 'deep' ? deeper() : 1)
      export const methods = { deeper, loop() { for (;;); }, act: (_, action) => action }`,
  })
  const [output] = await run([...PROGRAM, 'dev', 'endless.js', '--nodes', '1'], {
    input: 'deeper\nact "deep"\nloop\nact 1\n',
    status: 1,
  })
  assert.match(output, /stack.*\n.*stack.*\n.*500 ?ms.*\n.*"index":1/)
})

const ask = (node, route, body) =>
  eventually(async () => {
    const post = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    }
    const response = await fetch(`http://${node.http}/${route}`, post)
    return response.ok ? response.json() : assert.fail(await response.text())
  }, WAIT)

test('three nodes with disks lose nothing when they are killed', async () => {
  const nodes = []
  for (const id of 'abc')
    nodes.push({ id, listen: `127.0.0.1:${await freePort()}`, http: `127.0.0.1:${await freePort()}` })
  await run([...PROGRAM, 'tls', 'init', 'tls', '--names', 'a,b,c'])
  const command = ({ id, listen, http }, data = `data/${id}`) => [
    ...PROGRAM,
    'node',
    'words.js',
    '--id',
    id,
    '--data',
    data,
    '--listen',
    listen,
    '--http',
    http,
    '--open-http',
    '--www',
    'www',
    '--history',
    '1d',
    '--peers',
    nodes.map((node) => `${node.id}=${node.listen}`).join(),
    '--tls-cert',
    `tls/${id}.pem`,
    '--tls-key',
    `tls/${id}-key.pem`,
    '--tls-ca',
    'tls/ca.pem',
  ]
  const boot = (node) => {
    node.child = start(command(node))
  }
  const words = []
  async function append(node) {
    for (let count = 0; count < 20; count++) {
      words.push(`wörd ${words.length}`)
      await ask(node, 'perform', { method: 'append', args: [words.at(-1)], request_id: `r${words.length}` })
    }
  }
  const allAgree = () =>
    Promise.all(
      nodes.map((node) =>
        eventually(async () => assert.deepEqual((await ask(node, 'state')).state, words), WAIT),
      ),
    )

  nodes.forEach(boot)
  await append(nodes[0])
  for (const [nth, node] of nodes.entries()) {
    await run([...PROGRAM, 'snapshot', '--at', node.http])
    await Promise.all([append(nodes[(nth + 1) % 3]), kill(node.child)])
    boot(node)
    await allAgree()
  }
  await append(nodes[0])
  await kill(...nodes.map((node) => node.child))
  nodes.forEach(boot)
  await allAgree()
  await append(nodes[1])

  const statusOf = async (name) => (await fetch(`http://${nodes[0].http}/${name}`)).status
  assert.deepEqual(
    await Promise.all(
      ['assets/a.txt', 'assets%5Ca.txt', 'assets/a.txt::$DATA', '..%5Cwords.js'].map(statusOf),
    ),
    [200, 404, 404, 404],
  )

  await run([...PROGRAM, 'backup', 'words.backup', '--at', nodes[0].http])
  for (const secret of ['words.backup', 'tls/a-key.pem', 'data/a']) {
    // Wine turns an access list into a mode, in which the group has the user's rights.
    if (process.platform === 'win32')
      assert.equal(execFileSync('icacls', [secret], { encoding: 'utf8' }).match(/:\(/g).length, 2, secret)
    else assert.equal(fs.statSync(secret).mode & (system === 'win32' ? 0o007 : 0o077), 0, secret)
  }

  const twin = { ...nodes[0], listen: `127.0.0.1:${await freePort()}`, http: `127.0.0.1:${await freePort()}` }
  assert.match((await run(command(twin), { status: 2 }))[1], /in use/)
  await kill(...nodes.map((node) => node.child))
  await fs.promises.cp('data/a', 'data/copy', { recursive: true })
  assert.match((await run(command(nodes[0], 'data/copy'), { status: 2 }))[1], /as another directory/)
  fs.renameSync('data/copy/disk', 'data/a/disk')
  assert.match((await run(command(nodes[0]), { status: 2 }))[1], /copies/)
})

test("the main package installs this platform's part, whose addon runs nodes with disks", async () => {
  // npm names the file of `@acme/conflux` as if the package were `acme-conflux`.
  const file = (name) =>
    `file:${path.join(PACKAGES, 'registry', `${name.replace(/^@(.*)\//, '$1-')}-${version}.tgz`)}`
  const files = fs.readdirSync(path.join(PACKAGES, 'registry'))
  const [, scope] = files.map((name) => name.match(/^(?:(.+)-)?create-conflux-/)).find(Boolean)
  const main = scope ? `@${scope}/conflux` : 'conflux'
  const parts = files
    .flatMap((name) => name.match(/conflux(-[a-z]\w+-\w+(-[a-z]+)?)/)?.[1] ?? [])
    .map((platform) => main + platform)
  write({
    'project/package.json': JSON.stringify({
      dependencies: { conflux: file(main) },
      overrides: Object.fromEntries(parts.map((name) => [name, file(name)])),
    }),
    'project/words.mjs': source('examples/words/app.js'),
    'project/main.mjs': `import conflux from 'conflux'
      import * as words from './words.mjs'
      const nodes = [...'abc'].map((id) => conflux({ ...words, id, clusterSize: 3, channel: { name: 'memory' }, disk: 'addon/' + id, timeout: 90000 }))
      for (const node of nodes) await node.perform('append', [process.argv[2]])
      console.log(process.platform, process.arch, nodes[2].getState().join(''))
      await Promise.all(nodes.map((node) => node.close()))`,
  })
  shell(
    `npm install --ignore-scripts --no-audit --no-fund --os ${system} --cpu ${cpu} ${libc ? `--libc ${libc.replace('gnu', 'glibc')}` : ''}`,
    'project',
  )
  assert.deepEqual(
    fs
      .readdirSync(path.join('project/node_modules', path.dirname(main)))
      .filter((name) => name.startsWith('conflux-')),
    [`conflux-${PLATFORM}`],
  )
  await run([...NODE, 'project/main.mjs', 'x'])
  assert.equal((await run([...NODE, 'project/main.mjs', 'é']))[0], `${system} ${cpu} xxxééé\n`)
})

test(
  'TypeScript with imports gives the same bundle as on Linux',
  { skip: RUNNER?.startsWith('qemu') && 'qemu cannot start child processes' },
  async () => {
    write({
      'project/src/app.ts': "export * from './deep/é rules.ts'\nexport const initialState: string = `a\nb`\n",
      'project/src/deep/é rules.ts':
        "import twice from 'twice'\nexport const methods = { go: () => 1 }\nexport const reduce = (state: string) => twice(state)\n",
      'project/node_modules/twice/index.js': 'module.exports = (text) => text + text\n',
    })
    const { text } = JSON.parse(
      (await run([...NODE, 'project/node_modules/conflux/bin/bundle.js', 'project/src/app.ts']))[0],
    )
    assert.equal(sha256(text).slice(0, 12), '95200e5d47f3', text)
    const [output] = await run(
      [...NODE, 'project/node_modules/conflux/bin/conflux.js', 'dev', 'project/src/app.ts'],
      { input: 'go\n:state\n' },
    )
    assert.equal(JSON.parse(output.trim().split('\n').at(-1)).state, 'a\nba\nb')
  },
)

test(
  'the application from `init` installs, builds and passes its tests',
  { skip: PLATFORM_NODE && 'npm runs only on the real platform' },
  () => {
    shell(`npx --yes --package ./${NAME}.tgz conflux init my-app`)
    assert.match(
      shell('npm install && npm run build && npm test && npm run sim -- --seeds 10', 'my-app'),
      /^Passed: /m,
    )
  },
)
