import {
  camelCase,
  chunk,
  cloneDeep,
  curry,
  groupBy,
  isEqual,
  merge,
  omit,
  orderBy,
  pick,
  pullAt,
  remove,
  sortBy,
  sumBy,
  uniqBy,
} from 'lodash-es'
import { sharedCases } from './support/team.mjs'

export { TEAM_STATE as initialState } from './support/team.mjs'

export const cases = sharedCases({
  camelCase,
  chunk,
  cloneDeep,
  curry,
  groupBy,
  isEqual,
  merge,
  omit,
  orderBy,
  pick,
  pullAt,
  remove,
  sortBy,
  sumBy,
  uniqBy,
})
