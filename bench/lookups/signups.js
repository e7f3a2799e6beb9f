/** Measures sign-ups among many unique handles, and the delay that their lookups cause in a quiet room. */
import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { comparison, percentiles, shown } from '../launcher/figures.js'
import { directory, fail } from '../launcher/processes.js'
import { coolCaches } from '../sleep/copies.js'
import { atRate, during, forEach, openQuietRoom, repeat, verify } from './loads.js'
import { SOCKETS, startConflux, startPeer } from './subjects.js'

/** @typedef {import('../launcher/options.js').Run} Run */
/** @typedef {import('./subjects.js').Subject} Subject */
/** @typedef {ReturnType<typeof usersOf>} Users */
/** @typedef {Users & { subject: import('./subjects.js').Conflux }} OwnUsers */

const AWAKE = 5000
const CALLERS = [64, 256]
const TURN_SECONDS = 3

/** The number of calls that a page may have in flight. */
const WINDOW = 16

/** The sign-ups per second beside the quiet room. Nearer to the limit of two cores, queues would hide the disk. */
const STEADY_RATE = 500

const execute = promisify(execFile)

/**
 * Scatters the users' numbers, so that each new user lands at a random place of the indexes. No two numbers share a key.
 *
 * @param {number} nth
 */
const keyOf = (nth) => (Math.imul(nth, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0')

/**
 * Returns the keys of the first users, which are also their handles. Sorted keys fill an index fastest.
 *
 * @param {number} size
 */
const firstKeys = (size) => Array.from({ length: size }, (_, nth) => keyOf(nth)).toSorted()

/**
 * Signs up further users, and checks the answers.
 *
 * @param {Subject} subject
 * @param {number} size the number of users that it has
 */
export function usersOf(subject, size) {
  let next = size
  let withoutHandle = 0
  /**
   * The number of accepted sign-ups for each new handle.
   *
   * @type {Map<string, number>}
   */
  const winners = new Map()

  /**
   * @param {number} caller
   * @param {string | null} handle
   */
  const signUp = (caller, handle) => subject.call(caller, `user/${keyOf(next++)}`, 'signUp', [handle])

  /**
   * Asks for the handle of the user with this number, which may be the caller's own.
   *
   * @param {number} caller
   * @param {number} owner
   */
  async function claim(caller, owner = next) {
    const handle = keyOf(owner)
    const isAccepted = await signUp(caller, handle)
    if (owner >= size) winners.set(handle, (winners.get(handle) ?? 0) + Number(isAccepted))
    else if (isAccepted) fail(`${subject.name} has given the handle ${handle} to a second user`)
  }

  return {
    subject,
    claim,
    async signUpWithoutHandle(/** @type {number} */ caller) {
      verify('a sign-up without a handle', await signUp(caller, null), true)
      withoutHandle += 1
    },

    /**
     * Returns the sign-ups per second: until the last answer, and until all tables have them.
     *
     * @param {number} callers
     * @param {number} seconds
     */
    async measure(callers, seconds) {
      const first = next
      const begun = performance.now()
      const answered = await repeat(callers, during(seconds), (caller) => {
        // Of 20 calls, one asks for an old handle, and one races the call before it.
        if (next % 20 === 0) return claim(caller, Math.floor(Math.random() * size))
        return claim(caller, next % 20 === 10 && next > first ? next - 1 : next)
      })
      await subject.settle()
      const settled = (performance.now() - begun) / 1000
      return { answered: (next - first) / answered, settled: (next - first) / settled }
    },

    async verifyAll() {
      for (const [handle, count] of winners) verify(`the owners of ${handle} in ${subject.name}`, count, 1)
      const handles = await subject.number('select count(distinct handle) from profiles')
      verify(`the handles in ${subject.name}`, handles, size + winners.size)
      const rows = await subject.number('select count(*) from profiles')
      verify(`the users in ${subject.name}`, rows, size + winners.size + withoutHandle)
    },
  }
}

/**
 * @param {import('./subjects.js').Conflux} conflux
 * @param {number} size
 */
async function fill(conflux, size) {
  const keys = firstKeys(size)
  const begun = performance.now()
  await forEach(size, SOCKETS * WINDOW, async (nth, caller) => {
    verify(
      'a sign-up of the fill',
      await conflux.call(caller, `user/${keys[nth]}`, 'signUp', [keys[nth]]),
      true,
    )
    if (nth % 100_000 === 99_999)
      console.log(`  ${shown(nth + 1)} users after ${shown((performance.now() - begun) / 1000)} s`)
  })
  await conflux.settle()
  // A snapshot writes the sleeping rooms into their file.
  for (const node of conflux.cluster.nodes) await conflux.cluster.ask('/snapshot', {}, node)
}

/**
 * Starts a cluster with `size` users.
 *
 * @param {Run} run
 * @param {number} size
 * @returns {Promise<OwnUsers>}
 */
export async function startUsers({ conflux: program }, size) {
  const awake = Math.min(AWAKE, Math.ceil(size / 10))
  const flags = ['--rooms-awake', `${awake}`, '--rooms-max', `${size + 1e8}`]
  const conflux = await startConflux(program, 'users', flags)
  await fill(conflux, size)
  await execute('sync', ['--file-system', directory])
  await conflux.settle()
  const { rooms, rooms_asleep: asleep } = await conflux.cluster.ask('/status')
  console.log(`  ${shown(asleep)} of ${shown(rooms)} rooms sleep`)
  verify('the rooms after the fill', rooms, size)
  if (asleep < size / 2) fail('most rooms are still awake')
  return { ...usersOf(conflux, size), subject: conflux }
}

/**
 * Returns rows that compare conflux with PostgreSQL.
 *
 * @param {Run} run
 * @param {Users} own
 * @param {number} size
 */
export async function signUps({ rounds, scale }, own, size) {
  const peer = await startPeer([
    ['create table profiles (room text primary key, handle text unique)'],
    [`insert into profiles select 'user/' || key, key from unnest($1::text[]) key`, [firstKeys(size)]],
  ])
  const other = usersOf(peer, size)
  const seconds = TURN_SECONDS * scale
  const rows = []
  for (const callers of CALLERS) {
    const warmUp = async (/** @type {Users} */ users) => (await users.measure(callers, seconds / 3)).answered
    await warmUp(own)
    const connections = await peer.choosePool('read committed', () => warmUp(other))
    const results = []
    for (let round = 0; round < rounds; round++)
      results.push([await own.measure(callers, seconds), await other.measure(callers, seconds)])
    const title = `sign-ups a second among ${shown(size)} handles: ${callers} callers, a pool of ${connections}`
    rows.push(
      comparison(
        title,
        '',
        results.map((pair) => pair.map(({ answered }) => answered)),
      ),
      comparison(
        'the same, until all tables have them',
        '',
        results.map((pair) => pair.map(({ settled }) => settled)),
      ),
    )
  }
  await own.verifyAll()
  await other.verifyAll()
  await peer.end()
  return rows
}

/**
 * Returns rows that compare a quiet room beside sign-ups with and without lookups.
 *
 * @param {Run} run
 * @param {OwnUsers} users
 */
export async function quietRoom({ rounds, scale }, users) {
  const { subject: conflux } = users
  const quiet = await openQuietRoom(conflux)

  /** @param {(caller: number) => Promise<unknown>} signUp */
  async function measure(signUp) {
    await conflux.settle()
    await coolCaches(conflux.cluster.nodes, 'tables')
    const load = () => atRate(STEADY_RATE, sleep(5000 * scale), signUp)
    return percentiles(await quiet.timeDuring(load))
  }

  const results = []
  for (let round = 0; round < rounds; round++)
    results.push([await measure(users.claim), await measure(users.signUpWithoutHandle)])
  quiet.close()
  await users.verifyAll()
  const title = `a quiet room's call beside ${shown(STEADY_RATE)} sign-ups a second, at the median`
  return [
    comparison(
      title,
      'ms',
      results.map((pair) => pair.map(({ p50 }) => p50)),
    ),
    comparison(
      'the same at p99',
      'ms',
      results.map((pair) => pair.map(({ p99 }) => p99)),
    ),
  ]
}
