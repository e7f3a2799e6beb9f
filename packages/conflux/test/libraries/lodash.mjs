import _ from 'lodash'
import { sharedCases } from './support/team.mjs'

export { TEAM_STATE as initialState } from './support/team.mjs'

export const cases = {
  ...sharedCases(_),
  'set, update and unset'(state) {
    _.set(state, 'settings.theme.color', 'blue')
    _.set(state, 'visits.anna[0].page', 'home')
    _.update(state, ['players', 1, 'score'], (score) => score + 1)
    _.unset(state, 'players[0].tags')
  },
  'assign and defaultsDeep'(state) {
    _.assign(_.find(state.players, { name: 'Ben' }), { score: 4, team: 'a' })
    _.defaultsDeep(state.settings, { theme: { color: 'green', dark: false }, limits: { players: 8 } })
  },
  'mergeWith appends to lists'(state) {
    _.mergeWith(state, { settings: { theme: { sizes: [3] } } }, (old, added) =>
      _.isArray(old) ? old.concat(added) : undefined,
    )
  },
  'merge from a part of the state'(state) {
    state.draft = _.merge({}, state.settings, { theme: { color: 'blue' } })
    state.draft.theme.sizes.push(3)
  },
  'pull finds an item by its identity'(state) {
    _.pull(state.players, state.players[1])
    _.pull(state.numbers, 3, 5)
  },
  'pullAllBy, fill and reverse'(state) {
    _.pullAllBy(state.players, [{ id: 3 }], 'id')
    _.fill(state.numbers, 0, 1, 3)
    _.reverse(state.players)
  },
  'without, difference and union compare identities'(state) {
    const [first, second] = state.players
    state.others = _.map(_.without(state.players, first), 'id')
    state.rest = _.map(_.difference(state.players, [first, second]), 'id')
    state.count = _.union(state.players, [second]).length
  },
  'forEach and keyBy give the items themselves'(state) {
    _.forEach(state.players, (player) => {
      player.score *= 2
    })
    _.keyBy(state.players, 'name').Ben.tags.push('back')
    _.maxBy(state.players, 'score').best = true
  },
  'clone copies one level'(state) {
    const copy = _.clone(state.settings)
    copy.title = 'only in the copy'
    copy.theme.color = 'in both'
  },
  'omit with a deep path leaves its argument alone'(state) {
    state.public = _.omit(state.settings, 'theme.color')
  },
  'tests of types'(state) {
    state.types = [state, state.players, state.players[1].tags].map((value) => [
      _.isPlainObject(value),
      _.isArray(value),
      _.isEmpty(value),
      _.size(value),
    ])
  },
  chain(state) {
    state.numbers = _(state.numbers)
      .map((n) => n * 2)
      .sortBy()
      .sortedUniq()
      .take(3)
      .value()
  },
}
