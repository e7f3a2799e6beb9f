// The server functions: the compaction of the documents, and the assistant.
import { streamText } from 'ai'
import type { CheckedEffects } from 'conflux/server'
import { yjsEffects } from 'conflux/yjs'
import * as Y from 'yjs'
import type * as app from './app'
import { model } from './model'

function textOf(node: Y.XmlElement | Y.XmlText | Y.XmlHook): string {
  if (node instanceof Y.XmlElement) return node.toArray().map(textOf).join('')
  if (node instanceof Y.XmlText)
    return node
      .toDelta()
      .map(({ insert }: { insert: unknown }) => insert)
      .join('')
  return ''
}

export const effects: CheckedEffects<typeof app> = {
  ...yjsEffects({ derive: (ydoc) => ydoc.getXmlFragment('default').toArray().map(textOf) }),

  async reply({ prompt }, { signal, progress }) {
    const { fullStream } = streamText({ model, prompt, abortSignal: signal, maxRetries: 0 })
    let finishReason = 'other'
    for await (const part of fullStream) {
      if (part.type === 'text-delta') progress(part.text)
      if (part.type === 'error') throw part.error
      if (part.type === 'finish') finishReason = part.finishReason
    }
    // A stream also ends without an error after a timeout or a lost connection.
    if (['error', 'other'].includes(finishReason)) throw new Error('The reply broke off.')
  },
}

export const effectTimeouts = { reply: 300_000 }
