// Deploys what `conflux init` writes to machines with real sshd, systemd and Caddy. Each step needs the ones before it.
import assert from 'node:assert/strict'
import http from 'node:http'
import https from 'node:https'
import { text } from 'node:stream/consumers'
import { after, before } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { ROOM, SITE, notesAt, openPage, openProject, steps, via } from './application.js'
import { startBucket } from './bucket.js'
import { HUB, createMachine, createNetwork, removeNetwork } from './machines.js'
import { endAll, run, start, until } from './processes.js'

const { inProject, read, write, deploy, keptNumbers, writeMachines, writeVariables, addNotes } =
  openProject('poker')

let machines = []
const step = steps(() => machines)

async function useMachines(count, kept = []) {
  machines = [...kept, ...(await Promise.all(Array.from({ length: count - kept.length }, createMachine)))]
  writeMachines(machines, 's3://backups/poker')
}

/** Gives the container, the server and the page one version. */
function writeVersion(
  version,
  { methods = 'add: (_: unknown, number: number) => ({ number })', server = '' } = {},
) {
  write(
    'src/notes.ts',
    `
    export const initialState: { numbers: number[] } = { numbers: [] }
    export const methods = { ${methods} }
    export const views = { all: ({ state }: { state: typeof initialState }) => ({ version: 'version ${version}', numbers: state.numbers }) }
    export function reduce(state: typeof initialState, { number }: { number: number }) { state.numbers.push(number) }`,
  )
  write(
    'src/server.ts',
    `${server}\nexport const fetch = async (request: Request) => new Response(await request.text() || 'version ${version} ' + (globalThis as any).process.env.GREETING)`,
  )
  write('index.html', read('index.html').replace(/<title>.*<\/title>/, `<title>version ${version}</title>`))
}

const GREETING = "it's $HOME `id`"
const get = (machine, url, sent) =>
  new Promise((resolve, reject) => {
    const answer = (response) =>
      text(response).then((body) => resolve(`${response.statusCode} ${body}`), reject)
    const request = (url.startsWith('https') ? https : http).request(
      url,
      { ...via(machine), agent: false, method: sent ? 'POST' : 'GET' },
      answer,
    )
    request.on('error', reject).end(sent)
  })

async function assertVersion(version) {
  for (const machine of machines) {
    assert.match(await get(machine, `https://${SITE}/`), new RegExp(`^200 .*<title>version ${version}<`, 's'))
    assert.equal(await get(machine, `https://${SITE}/api/hello`), `200 version ${version} ${GREETING}`)
    assert.equal((await notesAt(machine)).version, `version ${version}`)
  }
}

/** The numbers whose calls were answered. */
const answered = []

const add = (page) =>
  page
    .perform('add', [answered.length], { ...ROOM, timeout: 120_000 })
    .then(() => answered.push(answered.length))

/** Calls and requests the page throughout `work`, and asserts that none fails. */
async function whileUsed(machine, work) {
  const page = openPage(machine)
  const state = { isOver: false }
  const repeat = async (act) => {
    for (; !state.isOver; await pause(200)) await act()
  }
  const used = Promise.all([
    repeat(() => add(page)),
    repeat(async () => assert.match(await get(machine, `https://${SITE}/`), /^200 /)),
  ])
  try {
    const [result] = await Promise.all([
      work().finally(() => {
        state.isOver = true
      }),
      used,
    ])
    assert.deepEqual((await notesAt(machine)).numbers, answered)
    return result
  } finally {
    page.close()
  }
}

const processIds = () =>
  Promise.all(machines.map((machine) => machine.run('systemctl show conflux --property MainPID')))

before(async () => {
  createNetwork()
  const { variables } = await startBucket(HUB)
  writeVariables({ ...variables, GREETING })
  addNotes()
  const manifest = JSON.parse(read('package.json'))
  manifest.scripts.postinstall = 'echo "$GREETING" > node_modules/installed'
  write('package.json', JSON.stringify(manifest))
  writeVersion(1)
})

after(() => removeNetwork().finally(endAll))

step('one command sets up a machine', async () => {
  assert.match(await deploy(1), /deploy.json is not filled in yet/)
  await useMachines(1)
  assert.match(await deploy(0), /created keep.key.*the backup in s3:\/\/backups\/poker is up to date/s)
  await assertVersion(1)
  assert.match(
    await machines[0].run("sh /opt/conflux/current/.run sh -c 'curl -s $LOCAL_URL/api/hello'"),
    /^version 1/,
  )
  assert.equal(await machines[0].run('cat /opt/conflux/current/node_modules/installed'), `${GREETING}\n`)
  assert.match(
    await deploy(0, 'run', 'backup', 'first.backup'),
    /is now \/var\/lib\/conflux\/files\/first.backup/,
  )
})

step('a second deploy restarts nothing', async () => {
  const ids = await processIds()
  assert.match(await deploy(0), /a: runs this release already/)
  assert.deepEqual(await processIds(), ids)
})

step('pages wait during a deploy to one machine, and lose no call', async () => {
  writeVersion(2)
  await whileUsed(machines[0], () => deploy(0))
  await assertVersion(2)
  // One request finds the node stopped before Caddy does, and one afterwards.
  await machines[0].run('systemctl stop conflux')
  const posts = [0, 1500].map((delay) =>
    pause(delay).then(() => get(machines[0], `https://${SITE}/api/hook`, 'paid')),
  )
  await machines[0].run('sleep 2; systemctl start conflux')
  assert.deepEqual(await Promise.all(posts), ['200 paid', '200 paid'])
})

step('a machine with an old Node is refused, and keeps serving', async () => {
  const ids = await processIds()
  writeVersion(3)
  await machines[0].run("cd /usr/local/bin; mv node later; echo 'echo v20.19.2' > node; chmod +x node")
  assert.match(await deploy(1), /needs Node 26 or later, and has v20\.19\.2/)
  await machines[0].run('cd /usr/local/bin; mv later node')
  assert.deepEqual(await processIds(), ids)
  await assertVersion(2)
})

step('a container that fails the dry run changes nothing', async () => {
  const ids = await processIds()
  writeVersion(3, { methods: 'renamed: (_: unknown, number: number) => ({ number })' })
  assert.match(await deploy(1), /removed calls: .*add.*nothing was changed/s)
  assert.deepEqual(await processIds(), ids)
  await assertVersion(2)
})

step('a deploy that would break an old page changes nothing', async () => {
  const notes = read('src/notes.ts')
  write('src/notes.ts', notes.replace('numbers: state.numbers', 'sums: state.numbers'))
  assert.match(await deploy(1), /the view notes\/all would break old pages: value\.numbers is gone.*--force/s)
  write('src/notes.ts', notes)
  await assertVersion(2)
})

step('a deploy that would lose a variable changes nothing', async () => {
  const variables = read('.env.production')
  write('.env.production', variables.replace(/^GREETING=.*/m, ''))
  assert.match(await deploy(1), /the running release has GREETING, which/)
  write('.env.production', variables)
})

step('the machine serves again after a loss of power', async () => {
  await machines[0].powerOff()
  await machines[0].boot()
  await until('the node', () => deploy(0, 'status'), 60)
  await assertVersion(2)
})

step('one machine becomes three without a stop', async () => {
  writeVersion(2)
  await useMachines(3, machines)
  await whileUsed(machines[0], () => deploy(0))
  assert.match(await deploy(0, 'status'), /voters: a, b, c/)
  await assertVersion(2)
  // A challenge that no machine knows passes each of them once.
  assert.equal(await get(machines[1], `http://${SITE}/.well-known/acme-challenge/unknown`), '404 ')
  assert.equal(await get(machines[1], `http://${SITE}/`), '308 ')
})

step('a deploy stops at the first node that fails, and goes back', async () => {
  const ids = await processIds()
  writeVersion(4, { server: "throw new Error('a secret is missing')" })
  assert.match(
    await whileUsed(machines[0], () => deploy(1)),
    /a secret is missing.*The cluster runs the release \w+ again/s,
  )
  assert.equal((await processIds()).filter((id) => ids.includes(id)).length, 2)
  await assertVersion(2)
})

async function interrupt(...args) {
  const interrupted = start('npm', ['run', 'deploy', '--', ...args], inProject)
  await until('the second restart', () => interrupted.log.match(/: restarting\n/g)?.length === 2, 300)
  await interrupted.stop()
}

step('an interrupted deploy is finished by the next, and can be taken back', async () => {
  writeVersion(5)
  await whileUsed(machines[2], async () => {
    await interrupt()
    await deploy(0)
    await assertVersion(5)
    await interrupt('back')
    await deploy(0, 'back')
  })
  await assertVersion(2)
  writeVersion(2)
})

step('a lost machine is replaced', async () => {
  await machines[0].run('test -s /var/lib/conflux/files/first.backup')
  await machines[2].destroy()
  await until('the trouble', async () => /needs attention \(member\)/.test(await deploy(1, 'status')))
  await useMachines(3, machines.slice(0, 2))
  await whileUsed(machines[0], () => deploy(0))
  await assertVersion(2)
})

step('a restore beside the running application is refused', async () => {
  const settings = read('deploy.json')
  const spare = await createMachine()
  write('deploy.json', JSON.stringify({ ...JSON.parse(settings), machines: { a: spare.ssh } }))
  assert.match(
    await whileUsed(machines[0], () => deploy(1, 'restore')),
    /the application still runs elsewhere/,
  )
  write('deploy.json', settings)
  await spare.destroy()
})

step('one command brings back the application after all machines are destroyed', async () => {
  assert.match(await deploy(0, 'verify'), /the running cluster has the same digest/)
  const page = openPage(machines[0])
  for (let calls = 0; calls < 10; calls += 1) await add(page)
  page.close()
  // The benchmark measures how many seconds are lost. Here the last call must be kept.
  await until('the upload', async () => /up to date/.test(await deploy(0, 'status')))
  await Promise.all(machines.map((machine) => machine.destroy()))
  await useMachines(machines.length)
  assert.match(await deploy(1), /the machines are empty, but .* has a backup/)
  assert.match(await deploy(0, 'restore'), /the backup in s3:\/\/backups\/poker is up to date/)
  assert.deepEqual((await notesAt(machines.at(-1))).numbers, answered)
  await assertVersion(2)
})

step('a running cluster returns to an earlier time', async () => {
  const time = new Date().toJSON()
  const page = openPage(machines[0])
  await page.perform('add', [-1], ROOM).finally(() => page.close())
  assert.match(await deploy(1, 'restore', '--time', time), /add --replace/)
  assert.deepEqual(await keptNumbers('s3://backups/poker', '--time', time), answered)
  await deploy(0, 'restore', '--time', time, '--replace')
  assert.deepEqual((await notesAt(machines[1])).numbers, answered)
  assert.match(await deploy(0, 'run', 'purge'), /s3:\/\/backups\/poker: purged/)
})

step('the instructions of the Dockerfile serve the page and the server functions', async () => {
  const machine = await createMachine()
  const ignored = read('.dockerignore')
    .trim()
    .split('\n')
    .map((name) => `--exclude='./${name}'`)
    .join(' ')
  // A package from a file outside the build's context would be missing in Docker. Here the machine has this system's files.
  const script = [
    'useradd --create-home node',
    `export GREETING='${GREETING.replace("'", "'\\''")}' npm_config_cache=/var/cache/conflux`,
    'chmod a+w /var/cache/conflux',
  ]
  let user = 'root'
  for (const [, instruction, rest] of read('Dockerfile').matchAll(/^([A-Z]+) (.*)/gm)) {
    if (instruction === 'WORKDIR') script.push(`mkdir -p ${rest}; cd ${rest}`)
    if (instruction === 'USER') user = rest
    if (instruction === 'COPY')
      script.push(`tar -c -C /context ${ignored} . | tar -x; chown -R ${/--chown=(\S+)/.exec(rest)[1]} .`)
    if (instruction === 'RUN') script.push(`runuser -u ${user} -- ${rest}`)
    if (instruction === 'ENTRYPOINT')
      script.push(`setsid runuser -u ${user} -- ${JSON.parse(rest).join(' ')} > /log 2>&1 &`)
  }
  await run(
    0,
    'sh',
    ['-c', `tar -c --exclude=node_modules . | ssh ${machine.ssh} 'mkdir /context; tar -x -C /context'`],
    inProject,
  )
  await machine.run(`set -e\n${script.join('\n')}`)
  await until(
    'the server',
    async () => (await get(machine, `http://${SITE}:3000/api/hello`)) === `200 version 2 ${GREETING}`,
  )
  assert.match(await get(machine, `http://${SITE}:3000/`), /<title>version 2</)
  assert.match(await machine.run('ls -A /app /data/node'), /^(?!.*(?:keep\.key|\.env)).*\bdisk\b/s)
})
