// @ts-expect-error: the module has no default export
import client from 'conflux/client'
// @ts-expect-error: the module has no default export
import hooks from 'conflux/react'

export { client, hooks }
export { ConfluxError, connect } from 'conflux/client'
