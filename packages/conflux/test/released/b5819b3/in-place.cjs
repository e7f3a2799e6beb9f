// A node whose reducer draws a number and then writes in place. That release ran such a reducer twice, and the second run drew another number.
// `node in-place.cjs DIR` prints its state; `node in-place.cjs DIR fill` made the data.
'use strict'
const conflux = require('conflux')
const node = conflux({
  id: 'a', clusterSize: 1, channel: { name: 'memory' }, disk: process.argv[2], check: false, initialState: { numbers: [] },
  methods: { draw: () => ({ type: 'DRAWN' }) },
  reduce(state, action, { random }) {
    const number = Math.floor(random() * 1e9)
    state.numbers.push(number)
  },
})
async function main() {
  if (process.argv[3] === 'fill') for (let k = 1; k <= 20; k++) await node.perform('draw')
  console.log(JSON.stringify(await node.linearizableState()))
  await node.close()
}
main()
