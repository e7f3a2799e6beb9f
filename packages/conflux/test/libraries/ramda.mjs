import * as R from 'ramda'

export { TEAM_STATE as initialState } from './support/team.mjs'

export const cases = {
  'assocPath and dissocPath'(state) {
    state.settings = R.assocPath(['theme', 'sizes', 0], 9, state.settings)
    state.players = R.dissocPath([0, 'tags'], state.players)
  },
  lenses(state) {
    state.players = R.over(R.lensPath([1, 'score']), R.inc, state.players)
  },
  'evolve the whole state'(state) {
    Object.assign(state, R.evolve({ numbers: R.append(8), settings: { title: R.toUpper } }, state))
  },
  mergeDeepRight(state) {
    state.settings = R.mergeDeepRight(state.settings, { theme: { dark: true } })
    state.settings.theme.sizes.push(3)
  },
  pipe(state) {
    state.players = R.sortWith([R.ascend(R.prop('team')), R.descend(R.prop('score'))], state.players)
    state.totals = R.pipe(R.groupBy(R.prop('team')), R.map(R.pipe(R.pluck('score'), R.sum)))(state.players)
  },
  'clone, equals and uniq'(state) {
    const copy = R.clone(state.players)
    copy[0].tags.push('copied')
    state.equal = R.zipWith(R.equals, state.players, copy)
    state.players = R.uniq([...state.players, ...copy])
  },
  'move and reject'(state) {
    state.players = R.reject(R.propEq(2, 'id'), R.move(0, -1, state.players))
  },
}
