import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import path from 'node:path'
import conflux from 'conflux'
import { connect } from 'conflux/client'

export const root = path.join(import.meta.dirname, '..')

export const words = {
  initialState: [],
  methods: { append: ({ state, reject }, word) => (state.includes(word) ? reject('known') : word) },
  reduce: (state, word) => [...state, word],
}

/** Opens a cluster of one node with HTTP, until the test ends. */
export async function serve(t, container) {
  const node = conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: randomUUID() },
    ...container,
  })
  const stores = []
  t.after(async () => {
    await Promise.all(stores.map((store) => store.close()))
    await node.close()
  })
  const { host, port, token } = await node.listen({ port: 0 })
  const url = `http://${host}:${port}`
  const connectStore = () => {
    stores.push(connect(url, { ...container, token }))
    return stores.at(-1)
  }
  return { node, url, token, connectStore }
}

/** Runs a program in the project, and returns its exit status with all its output. */
export function run(program, args, input) {
  // With this variable, a child process would report to this test runner.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    cwd: root,
    env,
    input,
    encoding: 'utf8',
    timeout: 100_000,
  })
  return { status, output: `${stdout}${stderr}${error ?? ''}` }
}

export const runTool = (name, args, input) => run(path.join(root, 'node_modules', '.bin', name), args, input)
