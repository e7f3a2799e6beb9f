'use client'
import { connect } from 'conflux/client'
import { Provider, useConflux, usePerform } from 'conflux/react'
import { useEffect, useState } from 'react'
import { methods, reduce } from '../words.js'

export function Words({ url, token, initialState }) {
  const [store] = useState(() => connect(url, { initialState, methods, reduce, token, lazy: true }))
  return (
    <Provider store={store}>
      <List />
    </Provider>
  )
}

function List() {
  const words = useConflux()
  const perform = usePerform()
  const [isHydrated, setHydrated] = useState(false)
  useEffect(() => setHydrated(true), [])
  return (
    <main>
      <p>{words.join(' ')}</p>
      <button disabled={!isHydrated} onClick={() => perform('append', ['page'])}>
        Append
      </button>
    </main>
  )
}
