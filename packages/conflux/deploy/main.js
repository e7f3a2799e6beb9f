// `conflux deploy`: sets up and updates Debian machines with ssh, systemd and Caddy. It leaves no agent on them.

import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { OPTIMIZE, isUnoptimized } from '../lib/native.js'
import { back, deploy, restore } from './commands.js'
import { HOME, KEY, OPERATORS, inRelease } from './layout.js'
import { Machine, quoted } from './machine.js'
import { readProject } from './project.js'
import { Refusal, indented, printable, refuse, say } from './report.js'
import { healthOf } from './survey.js'

/** @typedef {import('./commands.js').Task} Task */

const HELP = `Set up and update the machines of deploy.json over SSH

Usage: npm run deploy [-- COMMAND]

Without a command, it deploys the container, the server and the page. It is safe to repeat and to interrupt.
  --dry-run             Stop after the checks and the dry run
  --force               Continue despite the findings of the dry run, a removed variable, a failing bucket, or a cluster that is down

Commands:
  back                  Return to the previous release
  restore               Bring the application back from its backup, onto empty machines
      --time TIME       As it was then: 2026-12-28T14:00Z, or an age such as 90m
      --replace         Also if the machines have data, which is put aside
      --force           Also if the application seems to run on other machines
  status                Show each node. The exit status is 1 if one needs a person
  logs                  Show the end of each node's log
  verify                Test the backup by restoring it into a scratch directory
  run ARGUMENT...       Run \`conflux ARGUMENT...\` on the first machine, as in: run purge

Exit status: 0 done, 1 failed or refused, 2 usage.`

const SET_UP = `[ -e ${HOME}/current ] || { echo 'this machine has no release yet: deploy or restore first' >&2; exit 1; }`

/** Runs a script on each machine, and prints the results. @param {Task} task @param {string} script */
async function onEach({ machines }, script) {
  let exit = 0
  for (const machine of machines) {
    const { status, output } = await machine
      .attempt(script, false)
      .catch((error) => ({ status: 1, output: error.message }))
    say(`${machine.id} (${machine.ssh}):\n${indented(output)}`)
    if (status !== 0) exit = 1
  }
  return exit
}

/** Runs the program on the first machine that answers. @param {Task} task @param {string[]} words @returns {Promise<number>} */
async function runProgram({ machines: [first, ...others], ...rest }, words) {
  try {
    const { status, stdout, errors } = await first.attempt(
      `${SET_UP}\n${inRelease()} conflux ${words.map(quoted).join(' ')}`,
      false,
    )
    process.stderr.write(printable(errors))
    process.stdout.write(printable(stdout))
    return status
  } catch (error) {
    // The command may have run if the connection was lost later.
    if (others.length === 0 || !/^ +ssh: /m.test(String(error))) throw error
    return runProgram({ machines: others, ...rest }, words)
  }
}

/** Tests the backup on the leader's machine, which knows whether it lags. @param {Task} task */
async function verify(task) {
  const keep = task.project.keep ?? refuse('"keep" is false in deploy.json')
  const leaders = []
  for (const machine of task.machines) {
    if (
      await healthOf(machine).then(
        ({ status }) => status?.role === 'leader',
        () => false,
      )
    )
      leaders.push(machine)
  }
  return runProgram({ ...task, machines: [...leaders, ...task.machines] }, [
    'verify',
    keep,
    '--keep-key-file',
    KEY,
    '--at',
    OPERATORS,
  ])
}

/** Each command, with the flags that it accepts. @type {Record<string, [(task: Task, words: string[]) => Promise<number>, string[]]>} */
const COMMANDS = {
  deploy: [deploy, ['dry-run', 'force']],
  back: [back, []],
  restore: [restore, ['time', 'replace', 'force']],
  status: [(task) => onEach(task, `${SET_UP}\n${inRelease()} conflux status`), []],
  logs: [(task) => onEach(task, 'journalctl --unit conflux --lines 100 --no-pager'), []],
  verify: [verify, []],
  run: [
    (task, words) =>
      runProgram(
        task,
        words.includes('--from') && !words.includes('--keep-key-file')
          ? [...words, '--keep-key-file', KEY]
          : words,
      ),
    [],
  ],
}

/** @param {string[]} words */
function parse(words) {
  const [name, rest] =
    words.length === 0 || words[0].startsWith('-') ? ['deploy', words] : [words[0], words.slice(1)]
  if (!Object.hasOwn(COMMANDS, name)) throw new TypeError(`there is no command ${name}`)
  const [command, known] = COMMANDS[name]
  // `npm run deploy --dry-run` gives the flag to npm, and would deploy.
  for (const flag of ['dry-run', 'force', 'time', 'replace']) {
    if (process.env[`npm_config_${flag.replace('-', '_')}`])
      throw new TypeError(
        `npm has taken --${flag} for itself: write \`npm run deploy --\` before the arguments`,
      )
  }
  const options = Object.fromEntries(
    known.map((flag) => [
      flag,
      { type: /** @type {'string' | 'boolean'} */ (flag === 'time' ? 'string' : 'boolean') },
    ]),
  )
  return { command, rest, flags: name === 'run' ? {} : parseArgs({ args: rest, options }).values }
}

/** @param {string[]} words the arguments @returns {Promise<number>} the exit status */
export async function main(words) {
  if (words[0] !== 'run' && words.some((word) => ['--help', '-h', 'help'].includes(word))) {
    say(HELP)
    return 0
  }
  let parsed
  try {
    parsed = parse(words)
  } catch (error) {
    console.error(
      `conflux deploy: ${/** @type {Error} */ (error).message} (see \`npm run deploy -- --help\`)`,
    )
    return 2
  }
  // The directory has the release with its secrets.
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'deploy-'))
  process.on('exit', () => fs.rmSync(directory, { recursive: true, force: true }))
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    process.on(signal, () => {
      console.error('conflux deploy: interrupted. Run the command again to finish it')
      process.exit(130)
    })
  }
  /** @type {Machine[]} */
  let machines = []
  try {
    // The other commands use only what is already on the machines.
    const installsPackage = parsed.command === deploy || parsed.command === restore
    if (installsPackage && isUnoptimized())
      refuse(`this package is not optimized, and cannot be deployed. ${OPTIMIZE}`)
    const project = readProject()
    machines = project.machines.map((destination) => new Machine(destination, directory))
    return await parsed.command({ project, machines, directory, flags: parsed.flags }, parsed.rest)
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    console.error(printable(`conflux deploy: ${error.message}`))
    return 1
  } finally {
    for (const machine of machines) machine.unlock()
  }
}
