import { connect } from 'conflux/client'
import { Provider } from 'conflux/react'
import { Provider as ReduxProvider, useDispatch, useSelector } from 'react-redux'

const store = connect('http://127.0.0.1:8001', {
  initialState: { sum: 0 },
  methods: { add: (_: unknown, by: number) => ({ type: 'ADD', by }) },
  reduce: ({ sum }: { sum: number }, { by }: { by: number }) => ({ sum: sum + by }),
})
const untyped = connect<string[]>('http://127.0.0.1:8001')

const useAppSelector = useSelector.withTypes<ReturnType<typeof store.getState>>()
const useAppDispatch = useDispatch.withTypes<typeof store.dispatch>()

function Sum() {
  const dispatch = useAppDispatch()
  return (
    <button onClick={() => dispatch({ type: 'add', payload: 1 })}>{useAppSelector(({ sum }) => sum)}</button>
  )
}

export const pages = [
  <Provider key="typed" store={store}>
    <Sum />
  </Provider>,
  <Provider key="untyped" store={untyped}>
    <Sum />
  </Provider>,
  <ReduxProvider key="redux, typed" store={store}>
    <Sum />
  </ReduxProvider>,
  <ReduxProvider key="redux, untyped" store={untyped}>
    <Sum />
  </ReduxProvider>,
]
