// Plays the team chat. Users create workspaces and post in them, while the bot's model is down and a guest tries to get into all
// of them. Then their accounts are deleted. One quiet user posts in a workspace of her own throughout.
import { once } from 'node:events'
import { existsSync, readFileSync, readdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { text as bodyOf } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { ask, forEach, openPage, operate, range, read, request, settings, until } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { count, counts, expectEqual, fail } from './report.mjs'

const CHANNEL = '#general'
const QUIET_ROOM = 'workspace/quiet'
/** An account may have 100. */
const WORKSPACES_OF_USER = 20
/** Every workspace whose number is a multiple of this asks the bot, and stays awake until that answers. */
const ASKS_EVERY = 3
const GUEST_CALLS = 8
/** Faults delay some calls by seconds, and machines differ. Beyond this median, the quiet user is starved. */
const QUIET_MEDIAN_MAX_MS = 2000

/** The texts of a round contain its marker. They are erased when the round ends. @param {number} round */
const markerOf = (round) => `secret of round ${round}.`

let round = 1
let number = 0
let posts = new Outcomes()
/** The users of this round. @type {Map<number, Promise<import('./cluster.mjs').Page>>} */
const owners = new Map()

const model = createServer(async (incoming, response) =>
  response.end(`Re: ${await bodyOf(incoming).catch(() => '')}`),
)

const [quiet, watcher, guest] = await Promise.all([openPage('quiet'), openPage('quiet'), openPage()])
await until('the quiet user has a workspace', async () => {
  await quiet.perform('create', ['Quiet'], QUIET_ROOM)
  await quiet.perform('setPublic', [true], QUIET_ROOM)
  return (await read(QUIET_ROOM)).state.isPublic
})

const quietPosts = new Outcomes()
/** @type {number[]} */
const quietTimes = []
let isEnding = false

/** @param {number} part */
const percentile = (part) =>
  Math.round(quietTimes.toSorted((a, b) => a - b)[Math.floor(part * quietTimes.length)])

async function postQuietly() {
  // oxlint-disable-next-line no-unmodified-loop-condition
  while (!isEnding) {
    const text = `quiet ${quietTimes.length}`
    const begun = performance.now()
    await quietPosts.add(text, quiet.perform('post', [CHANNEL, text], QUIET_ROOM))
    quietTimes.push(performance.now() - begun)
    await sleep(200)
  }
}

/** Calls and queries workspaces, most of which sleep, without a pause. @param {number} nth */
async function pester(nth) {
  // oxlint-disable-next-line no-unmodified-loop-condition
  while (!isEnding) {
    const slug = `w${Math.max(0, number - Math.floor(Math.random() * settings.size))}`
    if (nth % 4 > 0) {
      if ((await guest.perform('join', ['guessed'], `workspace/${slug}`)) === 'kept')
        fail(`a guest joined ${slug}`)
    } else {
      const { status } = await request(settings.users[nth % settings.users.length], `/w/${slug}`)
      if (status === 200) fail(`a guest read the private workspace ${slug}`)
      if (status === 404) count('refused queries')
      else await sleep(100)
    }
  }
}

const background = [postQuietly(), ...range(GUEST_CALLS).map(pester)]

export const method = 'post'

/** @param {Record<string, any>} rooms @returns {[string, any][]} */
const workspacesOf = (rooms) =>
  Object.entries(rooms).filter(([room]) => room.startsWith('workspace/') && room !== QUIET_ROOM)

/** @param {Record<string, any>} rooms */
export const sizeOf = (rooms) => workspacesOf(rooms).length

/** @param {number} length */
export const grow = (length) =>
  forEach(range(length), async () => {
    const nth = (number += 1)
    const user = Math.floor(nth / WORKSPACES_OF_USER)
    const owner = owners.get(user) ?? openPage(`user-${round}-${user}`)
    owners.set(user, owner)
    const page = await owner
    const room = `workspace/w${nth}`
    const text = `${nth % ASKS_EVERY === 0 ? '@bot ' : ''}${markerOf(round)} ${nth}`
    await page.perform('create', [`Team ${nth}`], room)
    await posts.add(`${room} ${text}`, page.perform('post', [CHANNEL, text], room))
  })

/** @param {any} state @returns {string[]} */
const textsOf = (state) =>
  state.messages
    .filter((/** @type {any} */ { kind }) => kind === 'user')
    .map((/** @type {any} */ { text }) => text)

/** Every upgrade writes its number into each workspace, whether that sleeps or not. @param {Record<string, any>} rooms */
export function check(rooms) {
  const workspaces = workspacesOf(rooms)
  posts.check(workspaces.flatMap(([room, state]) => textsOf(state).map((text) => `${room} ${text}`)))
  for (const [room, { edition }] of workspaces)
    expectEqual(`the edition of ${room}`, edition, rooms[QUIET_ROOM].edition)
}

/** A signal reaches a page at another node, and a route shows the state. */
export async function atPeak() {
  const typing = watcher.client.room(QUIET_ROOM).signals('typing')
  await until('a signal arrives', () => {
    quiet.client.room(QUIET_ROOM).signal('typing', [CHANNEL])
    return typing.get().some((/** @type {any} */ { value }) => value.channel === CHANNEL)
  })
  typing.close()
  count('signals')
  await until('the public page is served', async () => {
    const { status, body } = await request(settings.users[0], '/w/quiet')
    return body.name === 'Quiet' || status
  })
}

/** @param {Record<string, any>} rooms */
export function drain(rooms) {
  const members = new Set(workspacesOf(rooms).flatMap(([, state]) => Object.keys(state.members)))
  return forEach([...members], (user) => operate('close', [], `account/${user}`))
}

export async function drained() {
  for (const owner of owners.values()) (await owner).client.close()
  owners.clear()
  posts = new Outcomes()
  round += 1
}

/** Returns the files of the nodes that contain a text. @param {string} text @returns {string[]} */
function filesWith(text) {
  try {
    const entries = settings.directories.flatMap((directory) =>
      readdirSync(directory, { recursive: true, withFileTypes: true }),
    )
    const files = entries
      .filter((entry) => entry.isFile())
      .map((entry) => `${entry.parentPath}/${entry.name}`)
    return files.filter((file) => readFileSync(file).includes(text))
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'ENOENT') throw error
    if (!settings.directories.every(existsSync)) throw error
    // A node has replaced a file during the search, so the text may be in one that was not listed.
    return filesWith(text)
  }
}

export async function healed() {
  isEnding = true
  await Promise.all(background)
  quietPosts.check(textsOf((await read(QUIET_ROOM)).state))
  Object.assign(counts, {
    "ms for the quiet user's median call": percentile(0.5),
    'ms at p90': percentile(0.9),
  })
  if (percentile(0.5) > QUIET_MEDIAN_MAX_MS) fail(`the quiet user's median call took ${percentile(0.5)} ms`)

  await once(model.listen(settings.receiver, '127.0.0.1'), 'listening')
  await quiet.perform('post', [CHANNEL, '@bot back?'], QUIET_ROOM)
  await until(
    'the bot answers',
    async () => (await read(QUIET_ROOM)).state.messages.at(-1).text === 'Re: @bot back?',
  )
}

export async function ended() {
  if (!settings.purges) return
  expectEqual('the status of a purge', (await ask('/purge', {})).status, 200)
  if (filesWith('@bot back?').length === 0) fail('the search of the files does not find a text that remains')
  for (const erased of range(round))
    expectEqual(`the files with the erased ${markerOf(erased)}`, filesWith(markerOf(erased)), [])
}
