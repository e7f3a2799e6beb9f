// One more day of the drill: a mutation fails for one user, and the operator finds the failure and corrects that user's data. The
// settings are the defaults of `npm run deploy`.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { text } from 'node:stream/consumers'
import { after, before } from 'node:test'
import { SITE, openPage, openProject, steps } from './application.js'
import { startBucket } from './bucket.js'
import { launchBrowser, openWindow } from './browser.js'
import { HUB, createMachine, createNetwork, removeNetwork } from './machines.js'
import { endAll, run, start, until } from './processes.js'

const ROOM = 'poker/monday'
const { inProject, read, write, deploy, writeMachines, writeVariables } = openProject('failure')

let machines = []
let browser
const step = steps(() => machines)

/** The events that the stand-in for Sentry has received. */
const events = []
const sentry = http.createServer(async (request, response) => {
  const [, item, payload] = (await text(request)).split('\n', 3).map((line) => JSON.parse(line))
  if (item.type === 'event') events.push(payload)
  response.end('{}')
})

/** It assumes that each player has entered two names. */
const BUG = "console.log('revealed by', requirePlayer(call).name.split(' ')[1].toUpperCase())"

/** Gives the game its bug and a table, and the project the manual's recipe for Sentry. Returns the line of the bug. */
function writeProject() {
  const game = read('src/poker.ts').replace('call.state.isRevealed = true', `${BUG}\n$&`)
  const table = "{ from: 'players.$position', columns: { id: 'text', name: 'name' } }"
  write('src/poker.ts', `${game}\nexport const tables = { players: ${table} } as const\n`)
  const manual = read('node_modules/conflux/docs/reference/failures.md')
  write('src/server.ts', /### Sentry\n.*?```ts\n(.*?)```/s.exec(manual)[1])
  return game.split('\n').findIndex((line) => line.includes(BUG)) + 1
}

const DEPLOY = ['run', '--silent', 'deploy', '--']

/** Runs a command of the program in production, and returns the JSON of each line of its output. */
async function ask(...words) {
  const { stdout } = await run(0, 'npm', [...DEPLOY, 'run', ...words], inProject)
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
}

/** Runs `npm run deploy -- devtools`, and opens its link. */
async function openDevtools(...flags) {
  const command = start('npm', [...DEPLOY, 'devtools', ...flags], inProject)
  const [link] = await command.prints(/http:\S+#token=\w+(?=\n)/)
  const page = await openWindow(browser, link)
  const { origin, hash } = new URL(link)

  const post = (route, body) =>
    fetch(origin + route, {
      method: 'POST',
      headers: { authorization: `Bearer ${hash.replace('#token=', '')}`, 'content-type': 'application/json' },
      body: JSON.stringify(body),
    })

  /** Ends the command as Ctrl-C does. */
  async function close() {
    await page.close()
    await command.stop('SIGINT')
    await until('the link to end', () =>
      fetch(link).then(
        () => false,
        () => true,
      ),
    )
  }

  return { ...page, post, close }
}

let bugLine
/** The window of the user for whom the mutation fails. */
let user
let failureId
let report

/** Finds the row of the report's caller in the grid, and opens its entry. */
async function openRow({ control, shows }) {
  await control('tab', 'Tables').click()
  await shows('.data-grid [role=status]', /^2 rows$/)
  await control('searchbox', 'Filter id').fill(report.caller)
  await shows('.data-grid [role=status]', /^1 row$/)
  await shows('.data-grid tbody', /Cher/)
  await control('button', `Open state.players[1] of ${ROOM}`).click()
  await shows('.value-text', /"name": "Cher"/)
}

const userIsNamed = (name) => user.shows('li:last-child b', new RegExp(`^${name}$`))

const renaming = (from, to) => [
  { op: 'test', path: '/players/1/name', value: from },
  { op: 'replace', path: '/players/1/name', value: to },
]

before(async () => {
  createNetwork()
  const bucket = await startBucket(HUB)
  await once(sentry.listen(0, HUB), 'listening')
  machines = await Promise.all([0, 1, 2].map(createMachine))
  writeMachines(machines, 's3://backups/failure')
  writeVariables({ ...bucket.variables, SENTRY_DSN: `http://key@${HUB}:${sentry.address().port}/1` })
  bugLine = writeProject()
  await deploy(0)
  browser = await launchBrowser(machines[1])
})

after(async () => {
  await browser?.close()
  sentry.close().closeAllConnections()
  await removeNetwork().finally(endAll)
})

step('a mutation fails for one user, whose page shows an id', async () => {
  const other = openPage(machines[2])
  try {
    for (const [name, ...args] of [
      ['join', 'Ben Okri'],
      ['vote', '5'],
      ['reveal'],
      ['restart'],
      ['vote', '3'],
    ])
      await other.perform(name, args, { room: ROOM, timeout: 120_000 })
  } finally {
    other.close()
  }

  user = await openWindow(browser, `https://${SITE}/rooms/monday`)
  await user.control('textbox', 'Your name').fill('Cher')
  await user.control('button', 'Join').click()
  await user.control('button', 'Reveal').click()
  const [message, id] = await user.shows('[role=alert]', /.*\b([\da-f]{16})\b.*/)
  assert.doesNotMatch(message, /toUpperCase|poker\.ts/)
  failureId = id
})

step('the id leads to the user, the room and the line of the source', async () => {
  const [{ state }] = await ask('state', '--room', ROOM)
  const { id: caller } = state.players.find(({ name }) => name === 'Cher')
  const reports = await ask('failures', failureId, '--json')
  assert.equal(reports.length, 1)
  report = reports[0]
  assert.deepEqual([report.function, report.room, report.caller], ['poker.reveal', ROOM, caller])
  assert.match(report.stack.split('\n')[0], new RegExp(`\\bpoker\\.ts:${bugLine}\\b`))
})

step("the machine's journal and Sentry have the failure", async () => {
  const machine = machines['abc'.indexOf(report.node)]
  const line = await machine.run(`journalctl --unit conflux --grep ${failureId} --output cat`)
  for (const part of ['poker.reveal', ROOM, report.caller, `poker.ts:${bugLine}`])
    assert.ok(line.includes(part), `${part} is missing in ${line}`)

  const event = await until('the event', () => events.find(({ tags }) => tags.failure === failureId))
  assert.deepEqual(
    [event.tags.function, event.tags.room, event.user.id],
    ['poker.reveal', ROOM, report.caller],
  )
  const [{ type, stacktrace }] = event.exception.values
  const { filename, lineno } = stacktrace.frames.at(-1)
  assert.deepEqual([type, filename.split('/').at(-1), lineno], ['TypeError', 'poker.ts', bugLine])
})

step('read-only devtools show the failure and the row, and refuse an edit', async () => {
  const devtools = await openDevtools()
  await devtools.shows('#header', new RegExp(`${SITE}.*read-only`, 's'))
  await devtools.control('tab', 'Functions').click()
  await devtools.control('searchbox', 'Find a failure by its id').fill(failureId)
  await devtools.shows('.failure[open]', new RegExp(`${ROOM}.*poker\\.ts:${bugLine}\\b`, 's'))

  await openRow(devtools)
  assert.doesNotMatch(await devtools.textOf('#panel-state button'), /Edit|Add entry|Remove/)
  const edit = { room: ROOM, patch: renaming('Cher', 'Cher Refused'), reason: 'ticket 17' }
  assert.equal((await devtools.post('/rooms/edit', edit)).status, 403)
  await devtools.close()
})

step("with --write, the operator corrects the row and undoes that, and the user's page follows", async () => {
  const devtools = await openDevtools('--write')
  const { control, field, shows, textOf } = devtools
  await shows('#header', new RegExp(`${SITE}.*can write`, 's'))
  await openRow(devtools)
  const player = await textOf('.value-text')
  await control('button', 'Edit').click()
  await field('New value').fill(player.replace('"Cher"', '"Cher Lloyd"'))
  await field('Reason').fill('ticket 17')
  await control('button', 'Save').click()
  await userIsNamed('Cher Lloyd')

  await control('button', 'Undo').click()
  await control('button', 'Undo the edit').click()
  await userIsNamed('Cher')
  await devtools.close()
})

step("a patch from the operator's computer lets the mutation succeed", async () => {
  write('patch.json', JSON.stringify(renaming('Cher', 'Cher Wang')))
  const edit = ['run', 'edit', '--room', ROOM, '--reason', "Cher's ticket", 'patch.json']
  assert.match(await deploy(0, ...edit, '--dry-run'), /Cher Wang/)
  const [, undo] = /npm run deploy -- (.* --reason) TEXT$/m.exec(await deploy(0, ...edit))
  await userIsNamed('Cher Wang')
  await user.control('button', 'Reveal').click()
  await user.shows('[role=status]', /The average is 3/)

  // The patch tests the old name.
  await deploy(3, ...edit)
  await deploy(0, ...undo.split(' '), 'wrong user')
  await userIsNamed('Cher')
  await user.close()
})

step('the log has the reason of each edit, and Sentry has no other event', async () => {
  const calls = await ask('log', '--method', '(edit)', '--json')
  const reasons = calls.flatMap(({ action }) => action?.result.reason ?? [])
  assert.match(reasons.join('\n'), /^ticket 17\nUndo of \d+: ticket 17\nCher's ticket\nwrong user$/)
  assert.deepEqual(
    events.map(({ tags }) => tags.failure),
    [failureId],
  )
})

step('the devtools outlast the loss of their machine, and a restart of the other nodes', async () => {
  const devtools = await openDevtools()
  await devtools.shows('#header', /Node a\b/)
  await machines[0].powerOff()
  await devtools.shows('#header', /Node [bc]\b/)

  // Each node has a new token after that.
  await Promise.all(machines.slice(1).map((machine) => machine.run('systemctl restart conflux')))
  await until('the tables', async () => (await devtools.post('/sql', { sql: 'select * from players' })).ok)
  await openRow(devtools)
  await devtools.close()
})

step('the id still leads to the user after every node has lost its reports', async () => {
  const [logged] = await until('the failure', () => ask('failures', failureId, '--json'), 30)
  assert.deepEqual([logged.room, logged.caller], [ROOM, report.caller])
})
