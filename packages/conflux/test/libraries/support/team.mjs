// The state of the utility libraries, and the cases that lodash and its successors share.

export const TEAM_STATE = {
  players: [
    { id: 1, name: 'Émile', team: 'b', score: 3, tags: ['new'] },
    { id: 2, name: 'anna', team: 'a', score: 9, tags: [] },
    { id: 3, name: 'Ben', team: 'b', score: 1, tags: ['new', 'away'] },
  ],
  settings: { theme: { color: 'red', sizes: [1, 2] }, title: 'a good day' },
  numbers: [3, 1, 2, 3, 5],
}

export const sharedCases = (_) => ({
  'sortBy and orderBy'(state) {
    state.ranking = _.orderBy(state.players, ['team', 'score'], ['desc', 'asc']).map(({ id }) => id)
    state.players = _.sortBy(state.players, ['score'])
    state.players[0].score += 1
  },
  'groupBy, uniqBy, sumBy and chunk'(state) {
    state.teams = _.groupBy(state.players, ({ team }) => team)
    state.captains = _.uniqBy(state.players, ({ team }) => team)
    state.total = _.sumBy(state.players, ({ score }) => score)
    state.pairs = _.chunk(state.numbers, 2)
  },
  'cloneDeep gives an independent copy'(state) {
    state.backup = _.cloneDeep(state.settings)
    state.settings.theme.sizes.push(3)
    state.backup.theme.color = 'blue'
  },
  'isEqual sees a change'(state) {
    const before = _.cloneDeep(state.players)
    const wasEqual = _.isEqual(state.players, before)
    state.players[2].tags.pop()
    state.equal = [wasEqual, _.isEqual(state.players, before), _.isEqual(new Date(5), new Date(5))]
  },
  merge(state) {
    _.merge(state.settings, { theme: { sizes: [7], font: { name: 'serif' } }, open: true })
  },
  'remove and pullAt'(state) {
    state.removed = _.remove(state.players, ({ team }) => team === 'b')
    _.pullAt(state.numbers, [0, 2])
  },
  'pick and omit'(state) {
    state.players = state.players.map((player) => _.omit(player, ['tags']))
    state.settings = _.pick(state.settings, ['theme'])
  },
  'camelCase and curry'(state) {
    state.settings.title = _.camelCase(state.settings.title)
    state.sum = _.curry((a, b) => a + b)(state.numbers[0])(2)
  },
})
