const conflux = require('conflux')

const node = conflux({
  id: 'a',
  clusterSize: 1,
  channel: { name: 'memory' },
  initialState: 0,
  methods: { add: (_, by) => by },
  reduce: (sum, by) => sum + by,
})
node
  .perform('add', [2])
  .then(() => console.log(`sum: ${node.getState()}`))
  .finally(() => node.close())
