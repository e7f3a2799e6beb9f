// A table with a chat, a timer and webhooks. `counter` counts the calls of `count`, `ring` and `sent`.
import { initialState as table } from './table.js'

export const rooms = true

export const initialState = { ...table, chat: [], due: null, outbox: {} }

export const methods = {
  fill: (context, seed) => ({ type: 'FILLED', seed }),
  count: () => ({ type: 'COUNTED' }),
  arm: (context, time) => ({ type: 'ARMED', time }),
  send: ({ uuid }) => ({ type: 'QUEUED', id: uuid() }),
}

export const internal = {
  ring: () => ({ type: 'RANG' }),
  sent: (context, id) => ({ type: 'SENT', id }),
}

export const views = { counter: ({ state }) => state.counter }

export const wake = ({ due }) => due && { time: due, method: 'ring' }

export const effects = ({ outbox }) => outbox

export function reduce(state, { type, seed, time, id }) {
  if (type === 'FILLED')
    state.chat = Array.from({ length: 30 }, (_, nth) => ({
      seat: nth % 4,
      text: `${seed} ${nth}`.padEnd(40, '.'),
    }))
  else if (type === 'ARMED') state.due = time
  else if (type === 'QUEUED') state.outbox[id] = { run: 'hook', args: { winner: 0 }, method: 'sent' }
  else {
    if (type === 'RANG') state.due = null
    if (type === 'SENT') delete state.outbox[id]
    state.counter += 1
  }
}
