/** Measures callers who take and release the seats of one event, which has a quota. */
import { comparison, spread } from '../launcher/figures.js'
import { fail } from '../launcher/processes.js'
import { QUOTA } from './app.js'
import { during, repeat, verify } from './loads.js'
import { SOCKETS, startPeer } from './subjects.js'

/** @typedef {import('./subjects.js').Subject} Subject */

const TURN_SECONDS = 3

/**
 * Returns a function that measures the seats that are taken per second.
 *
 * @param {Subject} subject
 */
export function seatsOf(subject) {
  /**
   * The seats whose `take` has been answered, and whose `release` has not been sent.
   *
   * @type {string[]}
   */
  const held = []
  const free = Array.from({ length: QUOTA + SOCKETS }, (_, nth) => `seat/${nth}`)

  async function take(/** @type {number} */ caller) {
    const seat = free.shift() ?? fail('no seat is left to ask for')
    const isTaken = await subject.call(caller, seat, 'take', ['concert'])
    if (isTaken) held.push(seat)
    else free.push(seat)
    if (held.length > QUOTA) fail(`${subject.name} has given out ${held.length} of ${QUOTA} seats`)
    return isTaken
  }

  async function release(/** @type {number} */ caller) {
    const seat = held.shift()
    if (seat === undefined) return
    verify(`the release of ${seat}`, await subject.call(caller, seat, 'release', []), true)
    free.push(seat)
  }

  /** Lets each caller take seats until it is refused. No release hides an excess here, and a false refusal leaves a gap. */
  async function verifyQuota() {
    await Promise.all(
      Array.from({ length: SOCKETS }, async (_, caller) => {
        while (await take(caller));
      }),
    )
    verify(`the seats that ${subject.name} has given out`, held.length, QUOTA)
    verify(`the seats in ${subject.name}`, await subject.number('select count(*) from seats'), QUOTA)
  }

  return async (/** @type {number} */ seconds) => {
    let taken = 0
    const elapsed = await repeat(SOCKETS, during(seconds), async (caller) => {
      if (await take(caller)) taken += 1
      else await release(caller)
    })
    await verifyQuota()
    return { taken, rate: taken / elapsed }
  }
}

/**
 * Returns rows that compare conflux with PostgreSQL.
 *
 * @param {import('../launcher/options.js').Run} run
 * @param {Subject} conflux
 */
export async function quota({ rounds, scale }, conflux) {
  const peer = await startPeer([
    ['create table seats (room text primary key, event text)'],
    ['create index on seats (event)'],
  ])
  const measureOwn = seatsOf(conflux)
  const measureSeats = seatsOf(peer)

  /** @param {number} seconds */
  async function measurePeer(seconds) {
    // A count would otherwise also visit the released seats of all earlier turns.
    await peer.database.query('vacuum analyze seats')
    const before = await peer.retries()
    const { taken, rate } = await measureSeats(seconds)
    return { rate, retries: ((await peer.retries()) - before) / Math.max(taken, 1) }
  }

  const seconds = TURN_SECONDS * scale
  await measureOwn(seconds / 3)
  const fastest = await peer.choosePool('serializable', async () => (await measurePeer(seconds / 3)).rate)
  const rows = []
  // A small pool avoids most conflicts, because the callers then wait in the peer's server.
  for (const connections of new Set([fastest, SOCKETS])) {
    await peer.configure('serializable', connections)
    const pairs = []
    const retries = []
    for (let round = 0; round < rounds; round++) {
      const own = await measureOwn(seconds)
      const other = await measurePeer(seconds)
      pairs.push([own.rate, other.rate])
      retries.push(other.retries)
    }
    rows.push(comparison(`seats taken a second: ${SOCKETS} callers, a pool of ${connections}`, '', pairs), [
      'the same: retries for each seat',
      '',
      spread(retries),
      '',
    ])
  }
  await peer.end()
  return rows
}
