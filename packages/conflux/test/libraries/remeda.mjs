import * as R from 'remeda'

export { TEAM_STATE as initialState } from './support/team.mjs'

export const cases = {
  'setPath and mergeDeep'(state) {
    state.players = R.setPath(state.players, [2, 'tags', 0], 'old')
    state.settings = R.mergeDeep(state.settings, { theme: { dark: true } })
  },
  pipe(state) {
    state.totals = R.pipe(
      state.players,
      R.filter(({ score }) => score > 1),
      R.groupBy(R.prop('team')),
      R.mapValues(R.sumBy(R.prop('score'))),
    )
  },
  'sortBy, unique and swapIndices'(state) {
    state.players = R.sortBy(state.players, [R.prop('score'), 'desc'])
    state.numbers = R.swapIndices(R.unique(state.numbers), 0, 1)
  },
  'clone and isDeepEqual'(state) {
    state.backup = R.clone(state.settings)
    const wasEqual = R.isDeepEqual(state.backup, state.settings)
    state.settings.theme.sizes.push(3)
    state.equal = [wasEqual, R.isDeepEqual(state.backup, state.settings)]
  },
}
