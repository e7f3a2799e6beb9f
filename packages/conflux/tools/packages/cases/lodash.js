import lodash from 'lodash'
import { callsOf } from './rows.js'

export default {
  ...callsOf(lodash),
  chain: () =>
    lodash([3, 1, 2])
      .map((n) => n * 2)
      .sortBy()
      .take(2)
      .value(),
}
