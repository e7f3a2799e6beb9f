'use strict'
// The cases that jest and vitest share. Each runner loads the package in its own way, and passes it in.

const container = {
  initialState: { items: [] },
  methods: {
    add: ({ state, reject }, item) =>
      state.items.some(({ id }) => id === item.id) ? reject('known', { id: item.id }) : { item },
  },
  reduce(state, { item }) {
    state.items.push(item)
  },
}

exports.defineCases = ({ conflux, connect, start, test, expect, afterEach, timers }) => {
  const opened = []

  function openNodes(ids) {
    const channel = { name: 'memory', channelName: String(Math.random()) }
    const nodes = ids.map((id) => conflux({ id, clusterSize: ids.length, channel, ...container }))
    opened.push(...nodes)
    return nodes
  }

  afterEach(async () => {
    timers.useRealTimers()
    for (const resource of opened.splice(0).toReversed()) await resource.close()
  })

  for (const kind of ['real', 'fake']) {
    const useTimers = () => (kind === 'fake' ? timers.useFakeTimers() : timers.useRealTimers())

    test(`nodes perform, reject, notify and close with ${kind} timers`, async () => {
      useTimers()
      const nodes = openNodes(['a', 'b', 'c'])
      const change = new Promise((resolve) => {
        nodes[2].subscribe(resolve)
      })
      const item = { id: 1, tags: ['red'] }
      expect(await nodes[0].perform('add', [item])).toStrictEqual({ item })
      await expect(nodes[1].perform('add', [item])).rejects.toMatchObject({
        code: 'rejected',
        message: 'known',
        data: { id: 1 },
      })
      expect(await nodes[1].linearizableState()).toStrictEqual({ items: [item] })
      expect(await change).toMatchObject({ index: 1, action: { item } })
      await Promise.all(nodes.map((node) => node.close()))
    })

    test(`conflux/testing moves its own clock with ${kind} timers`, async () => {
      useTimers()
      const app = await start(
        {
          ...container,
          wake: ({ items }) => (items.length === 0 ? { time: 5000, method: 'add', args: [{ id: 1 }] } : null),
        },
        { time: 0 },
      )
      opened.push(app)
      await app.advance(4999)
      expect(await app.state()).toEqual({ items: [] })
      await app.advance(1)
      await expect(app.perform('add', [{ id: 1 }])).rejects.toMatchObject({
        code: 'rejected',
        data: { id: 1 },
      })
    })

    test(`conflux/testing runs a script with ${kind} timers`, async () => {
      useTimers()
      const app = await start('runners/script.js', { time: 0 })
      opened.push(app)
      await app.advance(5000)
      expect(await app.state()).toEqual([5000])
    })

    const testWithFetch = typeof fetch === 'function' ? test : test.skip
    testWithFetch(`a store performs and follows with ${kind} timers`, async () => {
      const [node] = openNodes(['a'])
      const { host, port, token } = await node.listen({ port: 0 })
      await node.linearizableState()
      useTimers()
      const errors = []
      const store = connect(`http://${host}:${port}`, {
        ...container,
        token,
        onError: (error) => errors.push(error),
      })
      opened.push(store)
      await store.ready()
      await store.perform('add', [{ id: 1 }])
      await expect(store.perform('add', [{ id: 1 }])).rejects.toMatchObject({
        code: 'rejected',
        data: { id: 1 },
      })
      const changed = new Promise((resolve) => {
        store.subscribe(resolve)
      })
      await node.perform('add', [{ id: 2 }])
      await changed
      expect(store.getState()).toEqual({ items: [{ id: 1 }, { id: 2 }] })
      expect(errors).toEqual([])
    })
  }

  test('a node performs after the timers become fake', async () => {
    const [node] = openNodes(['a'])
    await node.perform('add', [{ id: 1 }])
    timers.useFakeTimers()
    await node.perform('add', [{ id: 2 }])
    expect(node.getState()).toStrictEqual({ items: [{ id: 1 }, { id: 2 }] })
  })
}
