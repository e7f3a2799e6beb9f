// A container of bench/neighbours with mutations, whose timers and effects cause work that has no caller.
export const rooms = true

export const initialState = { counter: 0, reminded: 0 }

function spin(steps) {
  let sum = 0
  for (let step = 0; step < steps; step++) sum = (sum + step) % 1009
  return sum
}

export const mutations = {
  count({ state }) {
    state.counter += 1
  },
  work: (call, steps) => spin(steps),
  signUp({ run }, address) {
    run('mail', { to: address })
  },
  /** Sets timers that each run `mutation` at `time`. */
  plan({ state, schedule }, mutation, time, steps, count) {
    for (let nth = 0; nth < count; nth++) schedule(`timer-${state.counter++}`, time, mutation, [steps])
  },
  /** Starts effects whose outcome goes to `done`. */
  send({ run }, done, steps, count) {
    for (let nth = 0; nth < count; nth++) run('mail', steps, { done })
  },
}

export const internalMutations = {
  remind({ state }) {
    state.reminded += 1
  },
  slow({ state }, ...args) {
    state.counter += spin(args.at(-1))
  },
  /** Leaves a value that is not JSON, so that the leader repeats the call. */
  failing({ state }, ...args) {
    state.counter = spin(args.at(-1)) / 0
  },
}

export const views = { counter: ({ state }) => state.counter }
