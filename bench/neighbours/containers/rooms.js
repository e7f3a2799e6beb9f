// The container of bench/neighbours: a counter, a slow mutation, a chat with a slow view, and an outbox of mails.
export const rooms = true

export const initialState = { counter: 0, messages: [], outbox: {}, welcomed: [], due: null }

function spin(steps) {
  let sum = 0
  for (let step = 0; step < steps; step++) sum = (sum + step) % 1009
  return sum
}

export const mutations = {
  count({ state }) {
    state.counter += 1
  },
  work({ state }, steps) {
    state.counter += 1
    return spin(steps)
  },
  say({ state, caller }, count) {
    for (let nth = 0; nth < count; nth++)
      state.messages.push({ from: caller, text: 'See you at the table at eight.' })
  },
  refuse: ({ reject }, steps) => reject(String(spin(steps))),
}

// The outbox has the older form, which can cancel all effects at once. `scheduled.js` uses `schedule` and `run`.
export const methods = {
  signUp: ({ elapsed }, address, count) => ({
    type: 'SIGNED_UP',
    address,
    count,
    until: elapsed + 86_400_000,
  }),
  cancel: () => ({ type: 'CANCELLED' }),
  remind: (context, due) => ({ type: 'REMINDED', due }),
}

export const internal = {
  sent: (context, id) => ({ type: 'SENT', id }),
  nightly: (context) => ({ ...methods.signUp(context, 'nobody@example.com', 1), due: null }),
}

export const views = {
  counter: ({ state }) => state.counter,
  unread: ({ state, caller }) => state.messages.filter(({ from }) => from !== caller).length,
  without: ({ state }, sender) => state.messages.filter(({ from }) => from !== sender).length,
  welcomed: ({ state }) => state.welcomed.length,
}

export const signals = { cursor: (context, value) => value }
export const audience = () => true
export const wake = ({ due }) => (due === null ? null : { time: due, method: 'nightly' })
export const effects = ({ outbox }) => outbox

export function reduce(state, { type, count, address, until, id, due }, { uuid }) {
  if (due !== undefined) state.due = due
  if (type === 'SIGNED_UP')
    for (let nth = 0; nth < count; nth++)
      state.outbox[uuid()] = { run: 'mail', args: { to: address }, method: 'sent', until }
  if (type === 'CANCELLED') state.outbox = {}
  if (type === 'SENT') {
    state.welcomed.push(state.outbox[id].args.to)
    delete state.outbox[id]
  }
}
