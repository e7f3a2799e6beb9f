// Projects of several tenants, each with a weekly digest. A project is a room, such as `acme/1`.
export const rooms = true
export const initialState = { issues: {}, members: [], digests: 0 }
export const tables = { issues: { from: 'issues.$id', columns: { title: 'text' } } }

const WEEK = 7 * 24 * 3600 * 1000

export const mutations = {
  create({ state, time, schedule }, member) {
    state.members.push(member)
    schedule('digest', time + WEEK, 'digest')
  },
  add({ state }, id, title) {
    state.issues[id] = { title }
  },
  archive({ state }) {
    state.issues = {}
  },
  dismiss({ state }) {
    state.members = []
  },
  copy({ state, also }, room) {
    state.issues.copied = { title: room }
    also(room, 'add', ['copy', 'a copy'])
  },
  remind({ time, schedule }, ms) {
    schedule('reminder', time + ms, 'digest')
  },
  invite({ run }) {
    run('mail', {})
  },
}

export const internalMutations = {
  digest({ state }) {
    state.digests += 1
  },
}

export const views = {
  issues: ({ state, caller, reject }) => (state.members.includes(caller) ? state.issues : reject('no')),
}
