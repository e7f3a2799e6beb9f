// A table with a chat, a timer and webhooks. `counter` counts the calls of `count`, which also ends each timer, and the ended webhooks.
import { initialState as table } from './table.js'

export const rooms = true

export const initialState = { ...table, chat: [] }

export const mutations = {
  fill({ state }, seed) {
    state.chat = Array.from({ length: 30 }, (_, nth) => ({
      seat: nth % 4,
      text: `${seed} ${nth}`.padEnd(40, '.'),
    }))
  },
  count({ state }) {
    state.counter += 1
  },
  arm({ schedule }, time) {
    schedule('alarm', time, 'count')
  },
  send({ run }) {
    run('hook', { winner: 0 }, { done: 'sent' })
  },
}

export const internalMutations = { sent: mutations.count }

export const views = { counter: ({ state }) => state.counter }
