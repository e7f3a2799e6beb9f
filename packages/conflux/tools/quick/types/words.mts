// A container module with every optional export.
import type { Context, Wake } from 'conflux'
import * as first from './words-1.mjs'

export interface State {
  words: string[]
  clearAt: number | null
}

export type Action = { type: 'APPEND'; word: string } | { type: 'CLEAR' }

export const version = 2
export const previous = first
export const initialState: State = { words: [], clearAt: null }

export const methods = {
  append({ state, reject }: Context<State>, word: string) {
    if (state.words.includes(word)) return reject('known')
    return { type: 'APPEND' as const, word }
  },
  clear: ({ state }: Context<State>) => (state.words.length === 0 ? null : { type: 'CLEAR' as const }),
}

export const reduce = (state: State, action: Action): State =>
  action.type === 'APPEND' ? { ...state, words: [...state.words, action.word] } : initialState
export const wake = ({ clearAt }: State): Wake | null =>
  clearAt === null ? null : { at: clearAt, method: 'clear' }
export const invariant = ({ words }: State) => new Set(words).size === words.length || 'a word occurs twice'
export const migrate = (words: string[]): State => ({ words, clearAt: null })
