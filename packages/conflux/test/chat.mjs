// A container with signals, effects and a timer, and its server functions. Tests run both in scripts and inside Node.
export const APP = `
export const rooms = true
export const initialState = { members: {}, notes: {}, outbox: {}, results: [], ringsAt: null, rang: [] }
export const methods = {
  join: ({ caller }) => ({ type: 'JOINED', user: caller }),
  leave: ({ caller }) => ({ type: 'LEFT', user: caller }),
  note: ({ state, caller, reject }, text) => {
    console.log('noting', { by: caller })
    return caller in state.members ? { type: 'NOTED', user: caller, text } : reject('not a member', { code: 7 })
  },
  ask: ({ uuid, elapsed }, run, args, ms) => ({ type: 'ASKED', id: uuid(), effect: { run, args, method: 'answered', ...ms && { until: elapsed + ms } } }),
  alarm: ({ time }, ms) => ({ type: 'SET', at: time + ms }),
}
export const internal = {
  answered: (_, id, outcome) => ({ type: 'ANSWERED', id, outcome }),
  paid: (_, amount) => ({ type: 'ANSWERED', id: '', outcome: { amount } }),
  ring: ({ time }) => ({ type: 'RANG', time }),
}
export function reduce(state, action) {
  if (action.type === 'JOINED') state.members[action.user] = true
  if (action.type === 'LEFT') for (const table of [state.members, state.notes]) delete table[action.user]
  if (action.type === 'NOTED') state.notes[action.user] = action.text
  if (action.type === 'ASKED') state.outbox[action.id] = action.effect
  if (action.type === 'SET') state.ringsAt = action.at
  if (action.type === 'RANG') state.ringsAt = state.rang.push(action.time) < 3 ? action.time + 1000 : null
  if (action.type === 'ANSWERED') {
    delete state.outbox[action.id]
    state.results.push(action.outcome)
  }
}
export const views = {
  results: ({ state }) => state.results,
  note: ({ state, caller }) => state.notes[caller] ?? null,
}
export const effects = (state) => state.outbox
export const wake = ({ ringsAt }) => (ringsAt === null ? null : { time: ringsAt, method: 'ring' })
export const signals = {
  cursor: ({ state, caller, reject }, at) => (caller in state.members ? at : reject('not a member')),
  progress: ({ reject }) => reject('only the server'),
}
export const audience = ({ state, caller }) => caller in state.members
`

export const SERVER = `
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
const aborted = [], storage = new AsyncLocalStorage()
export const routes = { '/api/big': { bodyBytes: 30_000_000 }, '/p/': {} }
export const effectTimeouts = { slow: 300 }
export const effects = {
  async count({ to }, { publish, room }) {
    for (let n = 1; n <= to; n++) publish('progress', n)
    while (!fs.existsSync(process.env.GATE)) await new Promise((resolve) => setTimeout(resolve, 10))
    return { room, pid: process.pid }
  },
  slow: (_, { attempt, signal }) => attempt > 1 ? aborted : new Promise(() => { signal.onabort = () => aborted.push('effect') }),
  row(_, { publish }) {
    for (const value of ['\\ud83c', new Map()]) publish('progress', value)
    return new class Row { at = new Date(0); text = '\\ud83c'; store = storage.getStore() ?? null }()
  },
  long() { throw Object.assign(new Error('x'.repeat(9_000_000)), { permanent: true }) },
  refuse() { throw Object.assign(new Error('no credit'), { permanent: true }) },
}
export async function fetch(request, { caller, claims, asUser, asOperator }) {
  storage.enterWith(caller)
  const url = new URL(request.url), room = asOperator.room('r')
  const attempt = (run) => run().then((value) => Response.json({ value }), ({ code, message, data }) => Response.json({ code, message, data }))
  switch (url.pathname) {
    case '/p/me': case '/api/me': return Response.json({ caller, claims, url: request.url, pid: process.pid }, { headers: [['set-cookie', 'a=1'], ['set-cookie', 'b=2']] })
    case '/api/note': return attempt(async () => asUser.room('r').perform('note', [await request.text()]).then(() => asUser.room('r').query('note')))
    case '/api/internal': return attempt(() => asUser.room('r').perform('paid', [1]))
    case '/api/pay': return attempt(() => room.perform('paid', [5], { requestId: 'event 1' }).then(() => room.state()).then((state) => state.results))
    case '/api/publish': return attempt(() => room.publish(url.searchParams.get('name'), 'hello', { ttl: 60_000 }))
    case '/api/big/echo': return new Response(request.body)
    case '/api/hash': case '/api/big/hash': {
      const hash = createHash('sha256')
      for await (const part of request.body) hash.update(part)
      return new Response(hash.digest('hex'))
    }
    case '/api/endless': {
      let sent = 0
      request.signal.onabort = () => aborted.push('request')
      return new Response(new ReadableStream({ pull: (it) => it.enqueue((sent += 65_536, new Uint8Array(65_536))), cancel: () => { aborted.push(sent) } }))
    }
    case '/api/drip': return new Response(new ReadableStream({ start: (it) => it.enqueue(Buffer.from('drop')) }))
    case '/api/aborted': return Response.json(aborted.splice(0))
    case '/api/broken': return new Response(new ReadableStream({ start: (it) => it.enqueue(new Uint8Array(1)), pull: (it) => it.error(new Error('midway')) }))
    case '/api/throw': throw new Error('the secret plan')
    case '/api/crash': process.exit(3)
    case '/api/hang': for (;;);
    case '/api/leak': for (const kept = []; ; await new Promise((resolve) => setTimeout(resolve, 5))) kept.push(Buffer.alloc(5_000_000, 1))
    case '/api/print': console.log('one more line'); return new Response()
    case '/api/flood': for (let n = 0; n < 20_000; n++) console.log('line ' + n + ' \\u001b[2J')
  }
}
`

export const load = (text) => import(`data:text/javascript,${encodeURIComponent(text)}`)
