// The calls that lodash and its successors share.
const ROWS = [
  { name: 'Émile', team: 'b', score: 3 },
  { name: 'anna', team: 'a', score: 9 },
  { name: 'Ben', team: 'b', score: 1 },
]

export const callsOf = ({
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
}) => ({
  sorting: () => [sortBy(ROWS, ['score']), orderBy(ROWS, ['team', 'score'], ['desc', 'asc'])],
  grouping: () => [
    groupBy(ROWS, ({ team }) => team),
    uniqBy(ROWS, ({ team }) => team),
    sumBy(ROWS, ({ score }) => score),
    chunk(ROWS, 2),
  ],
  objects: () => [
    merge(cloneDeep({ a: { b: [1] } }), { a: { c: 2 } }),
    isEqual(cloneDeep([new Date(5), ROWS]), [new Date(5), ROWS]),
  ],
  text: () => camelCase('a good day'),
  functions: () => curry((a, b) => a + b)(1)(2),
  'the state': (state) => [
    cloneDeep(state),
    sortBy(state.items, ['rank']),
    isEqual(state.items, [{ rank: 2 }, { rank: 1 }]),
  ],
})
