// Creates one project from a template, and runs its scripts.
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import fs from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'

const root = path.join(import.meta.dirname, '..')
// A user's shell has none of the variables that `npm test` and the test runner add.
const env = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !/^(npm_(command|package_|lifecycle_|config_local_prefix)|NODE_TEST_CONTEXT)/.test(name),
  ),
)

/** The running script, which leads a process group of its own. */
export let dev
let output = ''
export let firstPort
export let project

export function run(cwd, program, ...args) {
  const { status, stdout, stderr } = spawnSync(program, args, {
    cwd,
    env,
    encoding: 'utf8',
    timeout: 300_000,
  })
  assert.equal(status, 0, `${program} ${args.join(' ')}\n${stdout}${stderr}`)
  return stdout
}

/** Polls until `probe` returns a truthy value, and returns that. */
export async function until(description, probe) {
  const deadline = Date.now() + 60_000
  for (;;) {
    const value = await probe()
    if (value) return value
    assert.ok(Date.now() < deadline, `timed out waiting for ${description}; npm printed:\n${output}`)
    await pause(20)
  }
}

export const printed = (pattern) => until(pattern, () => pattern.exec(output))

const isFree = (port) =>
  new Promise((resolve) => {
    const server = net
      .createServer()
      .on('error', () => resolve(false))
      .listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })

/** Returns the first of three free ports, below the range that the system uses for outgoing connections. */
export async function freePorts() {
  for (;;) {
    const first = randomInt(10_000, 20_000)
    if ((await Promise.all([first, first + 1, first + 2].map(isFree))).every(Boolean)) return first
  }
}

/** Runs `conflux init` and `npm install`. */
export function create(name, ...flags) {
  project = path.join(root, name)
  fs.rmSync(project, { recursive: true, force: true })
  run(root, 'npx', '--no', 'conflux', 'init', name, ...flags)
  run(project, 'npm', 'install', '--no-audit', '--no-fund')
}

/** Looks for the guides that `AGENTS.md` names, and runs its command of conflux. The tests run its scripts with smaller options. */
export function followInstructions() {
  const text = fs.readFileSync(path.join(project, 'AGENTS.md'), 'utf8')
  const index = path.join(project, /`(node_modules\S+index\.md)`/.exec(text)[1])
  for (const [, page] of text.matchAll(/`(guide\/\S+\.md)`/g))
    assert.ok(fs.readFileSync(index, 'utf8').includes(`](${page})`), page)
  assert.match(run(project, 'sh', '-c', /^ {4}(printf .*)$/m.exec(text)[1]), /^[1-9] actions/m)
}

export function startScript(name, variables) {
  output = ''
  dev = spawn('npm', ['run', name], { cwd: project, env: { ...env, ...variables }, detached: true })
  for (const stream of [dev.stdout, dev.stderr])
    stream.setEncoding('utf8').on('data', (text) => {
      output += text
    })
}

export async function startDev() {
  firstPort = await freePorts()
  startScript('dev', { NODES_PORT: String(firstPort) })
  const [, url] = await printed(/^the page: (\S+)\n/m)
  await until('the first node to be ready', () =>
    fetch(`http://127.0.0.1:${firstPort}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )
  return url
}

/** Lists the processes of `npm run dev` that still run. */
function devProcesses() {
  const rows = execFileSync('ps', ['-A', '-o', 'pgid=,stat=,args='], { encoding: 'utf8' })
    .split('\n')
    .map((row) => row.trim().split(/\s+/))
  return rows.filter(([group, state]) => Number(group) === dev.pid && !state.startsWith('Z'))
}

export const noProcessIsLeft = () => until('all processes to end', () => devProcesses().length === 0)

export function killDev() {
  if (dev && devProcesses().length > 0) process.kill(-dev.pid, 'SIGKILL')
}

export function edit(file, replacements) {
  let source = fs.readFileSync(path.join(project, file), 'utf8')
  for (const [from, to] of Object.entries(replacements)) {
    assert.ok(source.includes(from), `${file} does not contain ${from}`)
    source = source.replace(from, to)
  }
  fs.writeFileSync(path.join(project, file), source)
}
