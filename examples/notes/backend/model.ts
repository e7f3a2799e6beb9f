// A stand-in for a language model, which counts to 200. Export the model of your provider here.
import { simulateReadableStream } from 'ai'
import { MockLanguageModelV3 } from 'ai/test'

const id = 'reply'
const numbers = Array.from({ length: 200 }, (_, nth) => ({
  type: 'text-delta' as const,
  id,
  delta: `${nth + 1} `,
}))
const usage = {
  inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 200, text: 200, reasoning: 0 },
}
const finish = { type: 'finish' as const, finishReason: { unified: 'stop' as const, raw: 'stop' }, usage }

export const model = new MockLanguageModelV3({
  async doStream({ abortSignal }) {
    abortSignal?.addEventListener('abort', () => console.log('the model has stopped'))
    const chunks = [
      { type: 'text-start' as const, id },
      ...numbers,
      { type: 'text-end' as const, id },
      finish,
    ]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 40 }) }
  },
})
