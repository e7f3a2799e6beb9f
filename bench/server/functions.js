/** Routes beside the same function in Node alone, and effects by functions. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { fileURLToPath } from 'node:url'
import { startNode } from '../cards/subjects.js'
import { startCluster } from '../launcher/cluster.js'
import { median, spread } from '../launcher/figures.js'
import { fail, until } from '../launcher/processes.js'

const CONNECTIONS = 64
const HELLO = /\r\n\r\n\{"hello":"anna"\}$|"anna"\}\r\n0\r\n\r\n$/
const SERVER = ['--server', fileURLToPath(new URL('../cards/servers/functions.js', import.meta.url))]

/** Returns a function that requests a path, and resolves once the response matches `end`. Node's own client would use more CPU than the servers. @param {string} address */
async function open(address) {
  const [host, port] = address.split(':')
  const socket = connect({ host, port: Number(port), noDelay: true }).setEncoding('latin1')
  await once(socket, 'connect')
  /** @type {((text: string) => void) | undefined} */
  let onData
  socket.on('data', (text) => onData?.(String(text)))
  return {
    close: () => socket.destroy(),
    get: (/** @type {string} */ path, /** @type {RegExp} */ end) =>
      new Promise((resolve) => {
        let response = ''
        onData = (text) => {
          response += text
          if (!response.startsWith('HTTP/1.1 200')) fail(`${path}: ${response}`)
          if (end.test(response)) resolve(undefined)
        }
        socket.write(`GET ${path} HTTP/1.1\r\nhost: ${address}\r\naccept: */*\r\n\r\n`)
      }),
  }
}

/** Returns the requests a second, and the median time until the first part of a stream. @param {string} address @param {number} scale */
async function measure(address, scale) {
  const clients = await Promise.all(Array.from({ length: CONNECTIONS }, () => open(address)))
  const begun = performance.now()
  const ms = 3000 * scale
  let count = 0
  await Promise.all(
    clients.map(async ({ get }) => {
      for (; performance.now() - begun < ms; count++) await get('/api/hello?name=anna', HELLO)
    }),
  )
  const rate = (count / (performance.now() - begun)) * 1000
  const delays = []
  for (const { get, close } of clients) {
    const asked = performance.now()
    await get('/api/stream', /first/)
    delays.push(performance.now() - asked)
    close()
  }
  return { rate, ms: median(delays) }
}

/** @param {import('../launcher/options.js').Run} run */
export async function routes({ conflux, rounds, scale }) {
  const {
    nodes: [{ users }],
  } = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('containers/functions.js', import.meta.url),
    SERVER,
    ['r0'],
  )
  const addresses = [users, new URL((await startNode('fetch.js')).url).host]
  await until('the server functions', async () => (await fetch(`http://${users}/api/hello`)).ok)
  /** @type {{ rate: number, ms: number }[][]} */
  const pairs = []
  for (let round = 0; round <= rounds; round++)
    pairs.push([await measure(addresses[0], scale), await measure(addresses[1], scale)])
  // The first round warms up.
  pairs.shift()
  const both = (/** @type {'rate' | 'ms'} */ figure, unit = '') =>
    [0, 1].map((side) =>
      spread(
        pairs.map((pair) => pair[side][figure]),
        unit,
      ),
    )
  return [
    [
      `requests a second, ${CONNECTIONS} connections`,
      ...both('rate'),
      spread(pairs.map(([own, peer]) => own.rate / peer.rate)),
      'at least 0.5',
    ],
    [
      'the first byte of a stream',
      ...both('ms', 'ms'),
      spread(
        pairs.map(([own, peer]) => own.ms - peer.ms),
        'ms later',
      ),
      'at most 5 ms',
    ],
  ]
}

/** Opens effects in 20 rooms of three synced nodes, and waits until all outcomes are recorded. @param {import('../launcher/options.js').Run} run */
export async function effects({ conflux, rounds, scale }) {
  const { ask, nodes } = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('containers/functions.js', import.meta.url),
    SERVER,
    ['e0', 'e1', 'e2'],
  )
  for (const { users } of nodes)
    await until('the server functions', async () => (await fetch(`http://${users}/api/hello`)).ok)
  const rooms = Array.from({ length: 20 }, (_, nth) => `room-${nth}`)
  const count = Math.ceil(1000 * scale)
  const rates = []
  for (let round = 0; round <= rounds; round++) {
    const begun = performance.now()
    await Promise.all(rooms.map((room) => ask('/perform', { room, method: 'open', args: [count] })))
    await until(
      'all outcomes',
      async () => (await ask('/status')).index >= (round + 1) * rooms.length * (count + 1),
    )
    rates.push(((rooms.length * count) / (performance.now() - begun)) * 1000)
  }
  for (const room of rooms)
    if ((await ask(`/state?room=${room}`)).state.done !== (rounds + 1) * count)
      fail(`${room} has wrong results`)
  return [['effects a second', spread(rates.slice(1)), '', '', 'at least 2,000']]
}
