// A stand-in for a language model, which counts to 200. Export the model of your provider here.
import { simulateReadableStream } from 'ai'
import { MockLanguageModelV3 } from 'ai/test'

const id = 'reply'
const numbers = Array.from({ length: 200 }, (_, nth) => ({
  type: 'text-delta' as const,
  id,
  delta: `${nth + 1} `,
}))

export const model = new MockLanguageModelV3({
  async doStream({ abortSignal }) {
    abortSignal?.addEventListener('abort', () => console.log('the model has stopped'))
    const chunks = [{ type: 'text-start' as const, id }, ...numbers, { type: 'text-end' as const, id }]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 40 }) }
  },
})
