// `conflux deploy`: sets up and updates Debian machines with ssh, systemd and Caddy.

import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { OPTIMIZE, isUnoptimized } from '../lib/native.js'
import { back, deploy } from './commands.js'
import { openDevtools } from './devtools.js'
import { HOME, KEY, OPERATORS, inRelease } from './layout.js'
import { Machine, quoted } from './machine.js'
import { ignoreOutputInGit } from './private-files.js'
import { readProject } from './project.js'
import { Refusal, indented, printable, refuse, reminding, say } from './report.js'
import { restore } from './restore.js'
import { rescueFiles } from './saved-files.js'
import { fileToSend, send, takeBack } from './sent-files.js'
import { healthOf } from './survey.js'

/** @typedef {import('./task.js').Task} Task */

const HELP = `Set up and update the machines of deploy.json over SSH

Usage: npm run deploy [-- COMMAND]

Without a command, it deploys the container, the server and the page. It is safe to repeat and to interrupt.
A minority of the machines may be down. They catch up when they return.
  --dry-run             Stop after the checks and the dry run
  --force               Continue despite the findings of the dry run, a removed variable, a failing bucket, or a cluster that is down

Commands:
  back                  Return to the previous release
      --force           Also if the dry run of its container has findings
  restore               Bring the application back from its backup, onto empty machines, with the code of that moment
      --time TIME       As it was then: 2026-12-28T14:00Z, or an age such as 90m
      --index INDEX     As it was at that index, if a wrong clock has made the time doubtful
      --copy NAME       From the copy that a node has written before a migration, in place of the backup
      --replace         Also if the machines have data, which is put aside
      --force           Also if the application seems to run on other machines
  status                Show each node. The exit status is 1 if one needs a person
  logs                  Show the end of each node's log
  devtools              Print a link to the devtools of a running node, which works until you end the command
      --write           Also allow calls, edits and all other changes. Default: read-only
  verify                Test the backup by restoring it into a scratch directory
      --all             Check every time that the backup has, and not only the latest ones
  run ARGUMENT...       Run \`conflux ARGUMENT...\` on the first machine, as in: run purge
                        A file that it writes is kept in /var/lib/conflux/files on that machine.
                        A local file after \`import\` or --rooms, or the patch of \`edit\`, is sent there

Exit status: 0 done, 1 failed or refused, 2 usage.`

const SET_UP = `[ -e ${HOME}/current ] || { echo 'this machine has no release yet: deploy or restore first' >&2; exit 1; }`

/** Runs a script on each machine, and prints the lines of its output that are `isShown`. @param {Task} task @param {string} script @param {(line: string) => boolean} [isShown] */
async function onEach({ machines }, script, isShown = () => true) {
  const results = []
  for (const machine of machines) {
    const attempt = () =>
      machine.attempt(script, false).catch((error) => ({ status: 1, output: String(error.message) }))
    const result = await reminding(machine.id, attempt)
    say(`${machine.id} (${machine.ssh}):\n${indented(result.output.split('\n').filter(isShown).join('\n'))}`)
    results.push(result)
  }
  return results
}

/** @param {{ status: number }[]} results */
const exitOf = (results) => (results.every(({ status }) => status === 0) ? 0 : 1)

/** Shows each node with its release. @param {Task} task */
async function showStatus(task) {
  const script = `${SET_UP}\necho "release $(basename "$(readlink ${HOME}/current)")"\n${inRelease()} conflux status`
  // Each node names the members that it has not asked, but this command asks them itself.
  const isAboutListed = (/** @type {string} */ line) => {
    const [, unasked, leader] =
      /^not checked: (?:the troubles of (.*), because|.* only the leader (\S+) reports)/.exec(line) ?? []
    return (unasked ?? leader)?.split(', ').every((name) => task.machines.some(({ id }) => id === name))
  }
  const results = await onEach(task, script, (line) => !isAboutListed(line))
  const outputs = results.map(({ output }) => output).join('\n')
  if (outputs.includes('needs attention'))
    say(
      'To run a command of conflux, write `npm run deploy -- run` in place of `conflux`. For a restore, write `npm run deploy -- restore --replace`',
    )
  if (new Set(outputs.match(/^release \w+$/gm)).size <= 1) return exitOf(results)
  say('the machines run different releases. If that lasts, run `npm run deploy`')
  return 1
}

/** Returns the script that runs the program, and then saves the files that it has written. @param {string[]} words */
const programScript = (words) => `${SET_UP}
release=$(readlink -f ${HOME}/current)
stamp=$(mktemp)
status=0
${inRelease()} conflux ${words.map(quoted).join(' ')} || status=$?
${rescueFiles('"$release"', '"$stamp"')}
rm "$stamp"
exit $status`

/** The commands of the program whose output has users' data. */
const PRINT_DATA = new Set(['state', 'provisional', 'sql', 'log', 'diff', 'import', 'failures', 'edit'])

/**
 * Rewrites the command that undoes an edit. On this computer, the original would reach a local node.
 *
 * @param {string} errors
 */
const withUndoByDeploy = (errors) =>
  errors.replace(/^(to undo the edit:) conflux /m, '$1 npm run deploy -- run ')

/** Runs the program on the first machine that answers. @param {Task} task @param {string[]} words @returns {Promise<number>} */
async function runProgram({ machines: [first, ...others], ...rest }, words) {
  const file = await fileToSend(words)
  /** The output names the operator's file, and not its copy. */
  const shown = (/** @type {string} */ text) =>
    printable(file === undefined ? text : text.replaceAll(file.remote, () => file.local))
  try {
    if (file !== undefined) await send(first, file)
    const script = programScript(file === undefined ? words : words.with(file.position, file.remote))
    const { status, stdout, errors } = await reminding(first.id, () => first.attempt(script, false))
    process.stderr.write(shown(withUndoByDeploy(errors)))
    if (PRINT_DATA.has(words[0])) ignoreOutputInGit()
    process.stdout.write(shown(stdout))
    if (file !== undefined) await takeBack(first, file)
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
    ...(task.flags.all ? ['--all'] : []),
  ])
}

/** Each command, with the flags that it accepts. @type {Record<string, [(task: Task, words: string[]) => Promise<number>, string[]]>} */
const COMMANDS = {
  deploy: [deploy, ['dry-run', 'force']],
  back: [back, ['force']],
  restore: [restore, ['time', 'index', 'copy', 'replace', 'force']],
  status: [showStatus, []],
  logs: [(task) => onEach(task, 'journalctl --unit conflux --lines 100 --no-pager').then(exitOf), []],
  devtools: [openDevtools, ['write']],
  verify: [verify, ['all']],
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
  for (const flag of ['dry-run', 'force', 'time', 'index', 'copy', 'replace', 'all', 'write']) {
    if (process.env[`npm_config_${flag.replace('-', '_')}`])
      throw new TypeError(
        `npm has taken --${flag} for itself: write \`npm run deploy --\` before the arguments`,
      )
  }
  const options = Object.fromEntries(
    known.map((flag) => [
      flag,
      {
        type: /** @type {'string' | 'boolean'} */ (
          ['time', 'index', 'copy'].includes(flag) ? 'string' : 'boolean'
        ),
      },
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
      // A signal is the only way to end this command.
      if (parsed.command === openDevtools) process.exit(0)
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
