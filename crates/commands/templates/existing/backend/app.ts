// The container: the state, the mutations that change it, and the views that users see. It runs on the nodes, and not in Node.
import type { EffectOutcome, MutationContext, ViewContext } from 'conflux'

interface Message {
  author: string | null
  text: string
}

interface State {
  messages: Message[]
  notified: number
}

type Call = MutationContext<
  State,
  { notified(call: Call, outcome: EffectOutcome): void },
  { notify: Message }
>

const TEXT_LENGTH_MAX = 500
const MESSAGES_MAX = 100

export const initialState: State = { messages: [], notified: 0 }

export const mutations = {
  post({ state, caller, reject, run }: Call, text: string) {
    if (typeof text !== 'string' || text.length > TEXT_LENGTH_MAX)
      reject(`A message is a text of at most ${TEXT_LENGTH_MAX} characters.`)
    const message = { author: caller, text }
    state.messages.push(message)
    if (state.messages.length > MESSAGES_MAX) state.messages.shift()
    run('notify', message, { done: 'notified', attempts: 3 })
  },
}

export const internalMutations = {
  notified({ state }: Call, { error }: EffectOutcome) {
    if (error === undefined) state.notified += 1
  },
}

export const views = {
  messages: ({ state }: ViewContext<State>) => state.messages,
}
