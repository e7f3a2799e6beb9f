// An application that `conflux init` has written, and that a test deploys to machines.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { ACCESS } from './machines.js'
import { root, run } from './processes.js'

/** Caddy signs the certificate of such a name itself. */
export const SITE = 'poker.localhost'

/** The room of the kind `notes` that the tests use. */
export const ROOM = { room: 'notes/one' }

/** Returns the functions that edit and deploy the project in a directory of `create.js`. */
export function openProject(name) {
  const project = path.join(root, name)
  const inProject = { cwd: project, env: ACCESS }
  const read = (file) => fs.readFileSync(path.join(project, file), 'utf8')
  const write = (file, content) => fs.writeFileSync(path.join(project, file), content)

  async function deploy(status, ...args) {
    const { log: output } = await run(status, 'npm', ['run', '--silent', 'deploy', '--', ...args], inProject)
    if (process.env.VERBOSE) console.log(output)
    return output
  }

  /** Returns the numbers of the room, as the backup at a location has them. */
  async function keptNumbers(location, ...flags) {
    const command = ['run', 'state', '--from', location, '--room', ROOM.room, ...flags]
    const { stdout } = await run(0, 'npm', ['run', '--silent', 'deploy', '--', ...command], inProject)
    return JSON.parse(stdout).state.numbers
  }

  function writeMachines(machines, keep) {
    const names = Object.fromEntries(machines.map(({ ssh }, nth) => ['abc'[nth], ssh]))
    write(
      'deploy.json',
      JSON.stringify({ ...JSON.parse(read('deploy.json')), site: SITE, machines: names, keep }),
    )
  }

  function writeVariables(variables) {
    const lines = Object.entries(variables).map(([variable, value]) => `${variable}="${value}"\r\n`)
    write('.env.production', lines.join(''))
  }

  /** Adds the kind of room that the test writes to `src/notes.ts`. */
  function addNotes() {
    const app = read('src/app.ts').replace('{ poker,', '{ poker, notes,')
    write('src/app.ts', `import * as notes from './notes.ts'\n${app}`)
  }

  return { inProject, read, write, deploy, keptNumbers, writeMachines, writeVariables, addNotes }
}

/** Returns a function that declares a test which needs the ones before it. A failure shows the logs of `machines()`. */
export function steps(machines) {
  let hasFailed = false
  return (name, work) =>
    test(name, async () => {
      assert.ok(!hasFailed, 'an earlier step has failed')
      hasFailed = true
      await work().catch(async (error) => {
        for (const machine of machines())
          console.log(await machine.run('journalctl --unit "conflux*" --lines 15 --output cat').catch(String))
        throw error
      })
      hasFailed = false
    })
}

/** Returns the options with which a request for the site reaches one machine. */
export const via = ({ address }) => ({
  rejectUnauthorized: false,
  lookup: (_, { all }, found) => (all ? found(null, [{ address, family: 4 }]) : found(null, address, 4)),
})

/** Connects as a guest, or as the user of a `token`. */
export function openPage(machine, token) {
  class Socket extends WebSocket {
    constructor(url) {
      super(url, via(machine))
    }
  }
  return connect(`https://${SITE}`, { WebSocket: Socket, ...(token ? { token } : { guest: 'a'.repeat(32) }) })
}

export function notesAt(machine) {
  const page = openPage(machine)
  return page.query('all', [], { ...ROOM, timeout: 120_000 }).finally(() => page.close())
}
