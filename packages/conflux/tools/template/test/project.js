// Creates one project from a template, and runs its scripts.
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { freePort, launch, until } from 'conflux/testing'

const root = path.join(import.meta.dirname, '..')
// A user's shell has none of the variables that `npm test` and the test runner add.
const ADDED = /^(npm_(command|package_|lifecycle_|config_local_prefix)|NODE_TEST_CONTEXT)/
const env = Object.fromEntries(
  Object.entries(process.env).map(([name, value]) => [name, ADDED.test(name) ? undefined : value]),
)

/** The running script, which leads a process group of its own. */
export let dev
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

export const printed = (pattern) => dev.prints(pattern)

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
  dev = launch(['run', name], { program: 'npm', cwd: project, env: { ...env, ...variables }, group: true })
}

export async function startDev() {
  firstPort = await freePort(3)
  startScript('dev', { NODES_PORT: String(firstPort) })
  const [, url] = await printed(/^the page: (\S+)\n/m)
  await dev.ready(`http://127.0.0.1:${firstPort}/readyz`)
  return url
}

/** Lists the processes of `npm run dev` that still run. */
function devProcesses() {
  const rows = execFileSync('ps', ['-A', '-o', 'pgid=,stat=,args='], { encoding: 'utf8' })
    .split('\n')
    .map((row) => row.trim().split(/\s+/))
  return rows.filter(([group, state]) => Number(group) === dev.pid && !state.startsWith('Z'))
}

export const noProcessIsLeft = () =>
  until('all processes to end', () => devProcesses().length === 0, { seen: devProcesses })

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
