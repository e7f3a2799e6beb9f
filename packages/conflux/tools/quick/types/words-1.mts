// The first version of the container.
import type { Context } from 'conflux'

export const initialState: string[] = []
export const methods = { append: (_: Context<string[]>, word: string) => word }
export const reduce = (words: string[], word: string) => [...words, word]
