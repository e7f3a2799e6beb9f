// Runs the container, the console session and the nginx block of docs/guide/users.md, with free ports and temporary paths.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import https from 'node:https'
import os from 'node:os'
import path from 'node:path'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { built } from '../lib/native.js'
import { freePort } from './port.js'

const PAGE = fs.readFileSync(new URL('../../../docs/guide/users.md', import.meta.url), 'utf8')
const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-users-guide-'))
/** @type {import('node:child_process').ChildProcess[]} */
const children = []
let log = ''

/** The page's first block in that language. @param {string} language */
const block = (language) => PAGE.split(`\`\`\`${language}\n`)[1].split('```')[0]

/** @param {string} program @param {string[]} args */
function start(program, args) {
  // Debian keeps nginx in /usr/sbin, which only root has in its PATH.
  const child = spawn(program, args, { cwd: directory, env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` } })
  child.stderr.on('data', (text) => { log += text })
  children.push(child)
  return child
}

/** @param {import('node:child_process').ChildProcess} child */
async function stop(child) {
  if (child.kill()) await once(child, 'exit')
}

/** @param {() => unknown} condition */
async function until(condition) {
  for (const end = Date.now() + 120_000; !await condition(); await sleep(10)) assert.ok(Date.now() < end, `still false: ${condition}\n${log}`)
}

fs.writeFileSync(path.join(directory, 'app.js'), block('js'))

after(async () => {
  await Promise.all(children.map(stop))
  fs.rmSync(directory, { recursive: true })
})

test('the console session books a seat and shows it', async () => {
  const [command, ...lines] = block('console').trim().split('\n').map((line) => line.slice(2))
  const dev = start(built('conflux'), command.replace(':3000', ':0').split(' ').slice(1))
  let output = ''
  dev.stdout.on('data', (text) => { output += text })
  dev.stdin.end(`${lines.join('\n')}\n`)
  await until(() => output.split('\n').length > lines.length || dev.exitCode !== null)
  assert.equal(dev.exitCode, null, log)
  const answers = output.trim().split('\n').map((line) => JSON.parse(line))
  assert.deepEqual(answers.map(({ action, value }) => action ?? value), [{ type: 'BOOKED', seat: 12, user: 'anna' }, [12], { 12: 'anna' }])
  await stop(dev)
})

test('a guest books through nginx, also right after all nodes were down', async (t) => {
  const free = new Set()
  while (free.size < 7) free.add(await freePort())
  const [front, ...addresses] = [...free].map((port) => `127.0.0.1:${port}`)
  const ids = ['a', 'b', 'c']
  const peers = ids.map((id, i) => `${id}=${addresses[3 + i]}`).join()
  const startNodes = () => ids.map((id, i) => start(built('conflux'), [
    'node', 'app.js', '--id', id, '--data', id, '--peers', peers, '--users', addresses[i], '--guests', '--trusted-proxy', '127.0.0.1',
  ]))
  const nodesListen = () => Promise.all(ids.map((_, i) => fetch(`http://${addresses[i]}/users.js`, { method: 'HEAD' }))).catch(() => false)
  const nodes = startNodes()

  execFileSync(built('conflux'), ['tls', 'init', '.', '--names', 'shop.example'], { cwd: directory, stdio: 'pipe' })
  const site = block('nginx').replace('listen 443', `listen ${front}`).replaceAll('/etc/nginx', directory)
    .replace(/10\.0\.0\.(\d):3000/g, (_, host) => addresses[host - 1])
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`).join(' ')
  fs.writeFileSync(path.join(directory, 'nginx.conf'), `daemon off; master_process off; pid nginx.pid; events {} http { access_log off; ${paths}\n${site}}`)
  await once(start('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr']), 'spawn')

  const origin = `https://${front}`
  const tls = { ca: fs.readFileSync(path.join(directory, 'ca.pem')), servername: 'shop.example' }
  const statusOfClientFile = () => new Promise((resolve) => {
    https.get(`${origin}/users.js`, { ...tls, agent: false }, (answer) => resolve(answer.resume().statusCode)).on('error', resolve)
  })
  /** Sends an Origin header, as a browser does. */
  class PageSocket extends WebSocket {
    /** @param {string} url @param {string | string[]} [protocols] */
    constructor(url, protocols) { super(url, protocols, { ...tls, origin }) }
  }
  await until(nodesListen)
  await until(async () => await statusOfClientFile() === 200)

  const client = connect(origin, { WebSocket: PageSocket, onError: (error) => { log += `${error}\n` } })
  t.after(() => client.close())
  const mine = client.view('mine', [])
  await client.perform('book', [12])
  await mine.ready()
  assert.deepEqual(mine.get(), [12])
  await assert.rejects(client.perform('book', [12]), { code: 'rejected', message: 'that seat is taken' })
  await assert.rejects(client.perform('clear', []), { code: 'failed' })
  await assert.rejects(client.view('all', []).ready(), { message: 'only for administrators' })

  await Promise.all(nodes.map(stop))
  assert.equal(await statusOfClientFile(), 502)
  startNodes()
  await until(nodesListen)
  assert.equal(await statusOfClientFile(), 200, 'nginx still avoids the nodes')
  await client.perform('book', [13])
  assert.deepEqual(mine.get(), [12, 13])
})
