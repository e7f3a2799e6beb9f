// Under node16, these imports fail with TS1479 if the package has declarations for ES modules only.
import conflux = require('conflux')
import { ConfluxError, connect } from 'conflux/client'
import { useConflux } from 'conflux/react'
import * as users from 'conflux/users'
import { useCaller } from 'conflux/users/react'

export const node = conflux({
  id: 'a',
  clusterSize: 1,
  channel: { name: 'memory' },
  initialState: 0,
  methods: {},
  reduce: (sum) => sum,
})
export const words: string[] = connect<string[]>('http://127.0.0.1:8001').getState()
export const count: number = useConflux((all: string[]) => all.length)
export const codeOf = (error: unknown) => (error instanceof ConfluxError ? error.code : null)
export const callers: (string | null)[] = [users.connect().caller, useCaller()]
