import {
  camelCase,
  chunk,
  cloneDeep,
  curry,
  groupBy,
  isEqual,
  merge,
  orderBy,
  sortBy,
  sumBy,
  uniqBy,
} from 'es-toolkit'
import { callsOf } from './rows.js'

export default callsOf({
  camelCase,
  chunk,
  cloneDeep,
  curry,
  groupBy,
  isEqual,
  merge,
  orderBy,
  sortBy,
  sumBy,
  uniqBy,
})
