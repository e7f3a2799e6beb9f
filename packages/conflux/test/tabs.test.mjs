import assert from 'node:assert/strict'
import http from 'node:http'
import { after, before, test } from 'node:test'
import conflux from '../browser/client.js'
import { cluster } from './cluster.js'

/** @type {(value?: any) => void} */
const nothing = () => {}

/** Locks as pages of one browser share them: one holds it, and the others wait for their turn. */
class Locks {
  /** @type {Map<string, Promise<unknown>>} */
  #last = new Map()

  /** @param {string} name @param {{ signal: AbortSignal }} options @param {() => Promise<unknown>} work */
  async request(name, { signal }, work) {
    const turn = this.#last.get(name) ?? Promise.resolve()
    let release = nothing
    this.#last.set(
      name,
      new Promise((resolve) => {
        release = resolve
      }).then(() => turn),
    )
    try {
      await Promise.race([
        turn,
        new Promise((_, reject) => {
          signal.addEventListener('abort', () => reject(signal.reason))
        }),
      ])
      signal.throwIfAborted()
      await work()
    } finally {
      release()
    }
  }
}

// What a page has, as far as the client looks at it.
Object.assign(globalThis, { document: Object.assign(new EventTarget(), { hidden: false }) })
Object.defineProperty(globalThis, 'navigator', { value: { locks: new Locks() }, configurable: true })

/** @type {any[]} */
let nodes = []
/** @type {http.Server[]} */
const servers = []
/** @type {{ close: () => Promise<unknown> }[]} */
const tabs = []
/** How often the state was followed at each node. */
const followed = [0, 0]
let isFirstAway = false

before(async () => {
  nodes = cluster(
    {
      initialState: 0,
      methods: { add: () => 1 },
      reduce: (/** @type {number} */ sum, /** @type {number} */ by) => sum + by,
    },
    ['a', 'b'],
  )
})

after(async () => {
  await Promise.all(tabs.map((tab) => tab.close()))
  for (const server of servers) {
    server.close()
    server.closeAllConnections()
  }
})

/** Passes requests on to a node, and counts them. @param {number} place @returns {Promise<string>} */
async function front(place) {
  const { port } = await nodes[place].listen()
  const server = http.createServer((request, response) => {
    if (place === 0 && isFirstAway) {
      response.writeHead(503).end('{}')
      return
    }
    if (request.url === '/follow') followed[place] += 1
    const { url, method, headers } = request
    const passed = http.request(
      { host: '127.0.0.1', port, path: url, method, headers: { ...headers, host: '127.0.0.1' } },
      (answer) => {
        response.writeHead(answer.statusCode ?? 500, answer.headers)
        answer.pipe(response)
      },
    )
    passed.on('error', () => response.destroy())
    response.on('close', () => passed.destroy())
    request.pipe(passed)
  })
  servers.push(server)
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () =>
      resolve(`http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`),
    )
  })
}

/** A tab that follows the state; gives a function that waits for a sum. @param {string[]} addresses */
function follow(addresses) {
  const tab = conflux(addresses)
  tabs.push(tab)
  let sum = -1
  let look = nothing
  tab.followState(({ state }) => {
    sum = state
    look()
  })
  return (/** @type {number} */ wanted) =>
    new Promise((/** @type {(value?: any) => void} */ resolve) => {
      look = () => {
        if (sum === wanted) resolve()
      }
      look()
    })
}

test('tabs share one stream of a node, and those of different nodes keep their own', async () => {
  const addresses = [await front(0), await front(1)]
  const first = follow(addresses)
  await first(0)
  const second = follow(addresses)
  await second(0)
  for (let sum = 1; sum <= 5; sum += 1) {
    await nodes[0].perform('add')
    await Promise.all([first(sum), second(sum)])
  }
  // The second one had to get the state first.
  assert.deepEqual(followed, [2, 0])

  isFirstAway = true
  const third = follow(addresses)
  await third(5)
  isFirstAway = false
  const earlier = followed[0] + followed[1]
  for (let sum = 6; sum <= 20; sum += 1) {
    await nodes[0].perform('add')
    await Promise.all([first(sum), second(sum), third(sum)])
  }
  assert.ok(followed[0] + followed[1] - earlier <= 3, `the state was followed ${followed} times`)
})
