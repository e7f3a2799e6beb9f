// Upgrades a real node that runs version 1, which has reducers and keeps the files to erase in an outbox.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { freePort, launch, until } from 'conflux/testing'
import { CONFLUX, ROOT, SECRETS } from './cluster.js'

const ORG = 'org/acme'
const WEB = 'project/acme/WEB'
const FIRST_FILE = crypto.randomUUID()
const SECOND_FILE = crypto.randomUUID()
const resultOf = async (output) => JSON.parse(await output).action.action.result
const encode = (args) => args.map((arg) => JSON.stringify(arg))

test('an upgrade keeps the issues, and leaves no file unerased', async (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'tracker-'))
  const files = path.join(directory, 'files')
  const [peer, http, users] = await Promise.all(
    Array.from({ length: 3 }, async () => `127.0.0.1:${await freePort()}`),
  )
  let node
  t.after(async () => {
    await node?.stop()
    rmSync(directory, { recursive: true })
  })

  async function restart(...options) {
    await node?.stop()
    const identity = [
      '--id',
      'a',
      '--peers',
      `a=${peer}`,
      '--cluster-size',
      '1',
      '--data',
      path.join(directory, 'a'),
    ]
    const ports = ['--http', http, '--users', users, '--guests']
    const env = { ...SECRETS, FILES_DIRECTORY: files, SITES: `http://${users}` }
    node = launch(['node', 'test/version-1/app.ts', ...identity, ...ports, ...options], {
      cwd: ROOT,
      env,
      group: true,
    })
    await node.ready(`http://${users}/readyz`)
  }
  async function conflux(...args) {
    const { stdout } = await promisify(execFile)(process.execPath, [CONFLUX, ...args, '--at', http], {
      cwd: ROOT,
    })
    return stdout
  }
  const operate = (room, name, args) => conflux('perform', name, ...encode(args), '--room', room)
  const perform = (user, room, name, args) =>
    conflux('perform', name, ...encode(args), '--room', room, '--as', user)
  const rooms = async () => JSON.parse(await conflux('state')).state
  const isStored = (file) => existsSync(path.join(files, file))

  // Without server functions, the effect that erases a file stays open.
  await restart()
  await perform('anna', ORG, 'create', ['Acme', 'Anna'])
  await perform('anna', ORG, 'addProject', ['WEB', 'Website'])
  await perform('anna', ORG, 'invite', ['member'])
  await perform('anna', WEB, 'add', ['Dark mode', 'todo'])
  await operate('site', 'appoint', ['anna'])
  mkdirSync(files)
  for (const file of [FIRST_FILE, SECOND_FILE]) {
    await operate(WEB, 'attach', ['anna', 1, file, { name: 'log.txt', bytes: 3 }])
    writeFileSync(path.join(files, file), 'log')
  }
  await perform('anna', WEB, 'detach', [1, FIRST_FILE])
  await assert.rejects(conflux('upgrade', 'app.ts'), /Files are still being erased/)

  await restart('--server', 'server.ts')
  await until('an empty outbox', async () => Object.keys((await rooms())[WEB].outbox).length === 0)
  assert.deepEqual([isStored(FIRST_FILE), isStored(SECOND_FILE)], [false, true])
  const before = await rooms()
  await conflux('upgrade', 'app.ts', '--force')
  assert.deepEqual(await rooms(), {
    ...before,
    [ORG]: { ...before[ORG], invitations: {} },
    [WEB]: { lastId: 1, issues: before[WEB].issues },
  })

  const [oldCode] = Object.keys(before[ORG].invitations)
  await assert.rejects(perform('ben', ORG, 'join', [oldCode, 'Ben']), /not valid/)
  const code = await resultOf(perform('anna', ORG, 'invite', ['member']))
  await perform('ben', ORG, 'join', [code, 'Ben'])
  assert.equal(await resultOf(perform('ben', WEB, 'add', ['Login fails', 'todo'])), 2)
  await perform('ben', WEB, 'detach', [1, SECOND_FILE])
  await until('the erasure of the second file', () => !isStored(SECOND_FILE))

  await restart('--server', 'server.ts')
  const { issues } = (await rooms())[WEB]
  assert.deepEqual([issues[1].title, issues[1].files, issues[2].title], ['Dark mode', {}, 'Login fails'])
})
