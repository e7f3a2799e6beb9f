/** Measures a job that adds a listing to the inbox of each follower, and a quiet room meanwhile. */
import { percentiles, shown, spread } from '../launcher/figures.js'
import { until } from '../launcher/processes.js'
import { forEach, openQuietRoom, verify } from './loads.js'
import { SOCKETS, startConflux } from './subjects.js'

const FOLLOWERS = 5000
const SELLER = 'seller/1'

/**
 * Returns rows with the figures of one cluster.
 *
 * @param {import('../launcher/options.js').Run} run
 * @param {'awake' | 'asleep'} mode
 */
export async function job({ conflux: program, rounds, scale }, mode) {
  const followers = Math.ceil(FOLLOWERS * scale)
  const awake = Math.ceil(followers / 5)
  const conflux = await startConflux(program, mode, mode === 'asleep' ? ['--rooms-awake', `${awake}`] : [])
  const { cluster } = conflux
  await forEach(followers, SOCKETS, (nth, caller) =>
    conflux.call(caller, `follower/${nth}`, 'follow', [SELLER]),
  )

  const quiet = await openQuietRoom(conflux)
  const client = await cluster.signIn()
  const seller = client.room(SELLER)
  const announced = seller.view('announced', [])
  await announced.ready()

  /** The least recently called rooms sleep, so calls in enough other rooms displace all followers. */
  async function putFollowersToSleep() {
    await forEach(2 * awake, SOCKETS, (nth, caller) => conflux.call(caller, `counter/${nth}`, 'add', []))
    await until('the followers to sleep', async () => {
      const { rooms, rooms_asleep: asleep } = await cluster.ask('/status')
      return rooms - asleep <= awake
    })
  }

  /** @type {number[]} */
  const listings = []

  async function prepare() {
    if (mode === 'asleep') await putFollowersToSleep()
    // A snapshot moves the sleeping rooms from memory into their file.
    for (const node of cluster.nodes) await cluster.ask('/snapshot', {}, node)
    await conflux.settle()
  }

  /** Runs one job, and returns its time in seconds. */
  async function announce() {
    const listing = listings.length
    listings.push(listing)
    const begun = performance.now()
    await seller.perform('announce', [listing])
    await until('the job', () => announced.get()?.length > listing, 300)
    const { rooms, rejected } = announced.get()[listing]
    verify("the job's rooms and rejections", [rooms, rejected], [followers, 0])
    return (performance.now() - begun) / 1000
  }

  const results = []
  const timesAlone = []
  for (let round = 0; round < rounds; round++) {
    await prepare()
    timesAlone.push(await announce())
    await prepare()
    let seconds = 0
    const latencies = await quiet.timeDuring(async () => {
      seconds = await announce()
    })
    results.push({ seconds, ...percentiles(latencies) })
  }

  await forEach(followers, 8, async (nth) => {
    const { state } = await cluster.ask(`/state?room=follower/${nth}&linearizable=true`)
    verify(`the inbox of follower/${nth}`, state.inbox, listings)
  })
  quiet.close()
  client.close()
  await conflux.end()
  return [
    [`a job in ${shown(followers)} rooms that are ${mode}`, spread(timesAlone, 's')],
    [
      'the same beside a quiet room',
      spread(
        results.map(({ seconds }) => seconds),
        's',
      ),
    ],
    [
      "a quiet room's call meanwhile, at the median",
      spread(
        results.map(({ p50 }) => p50),
        'ms',
      ),
    ],
    [
      'the same at p99',
      spread(
        results.map(({ p99 }) => p99),
        'ms',
      ),
    ],
  ]
}
