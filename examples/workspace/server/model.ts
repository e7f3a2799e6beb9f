// Asks OpenAI's model.

import OpenAI, { APIError } from 'openai'
import { TEXT_MAX } from '../rules.ts'
import { env } from './env.ts'
import { providerError, providerTimeout } from './providers.ts'

// conflux retries effects, so the SDK does not. It also reads OPENAI_BASE_URL.
const openai = new OpenAI({ apiKey: env('OPENAI_API_KEY'), maxRetries: 0 })
const model = env('OPENAI_MODEL', 'gpt-6-luna' satisfies OpenAI.ChatModel)

/** The user is waiting for the reply, so only an error that can end by itself is worth a retry. */
function isTemporary({ status, code }: APIError): boolean {
  if (code === 'insufficient_quota') return false
  return status === undefined || status >= 500 || [408, 409, 429].includes(status)
}

/** Returns the model's reply. `onText` gets the text so far after each part. */
export async function askModel(
  question: string,
  signal: AbortSignal,
  onText: (text: string) => void,
): Promise<string> {
  const stream = await openai.chat.completions
    .create(
      {
        model,
        stream: true,
        messages: [
          { role: 'system', content: 'You are a member of a team chat. Answer briefly, in plain text.' },
          { role: 'user', content: question },
        ],
      },
      { signal, timeout: providerTimeout() },
    )
    .catch((error: unknown) => {
      if (!(error instanceof APIError) || signal.aborted) throw error
      const message = `OpenAI has not answered a question: ${error.message}`
      console.error(message)
      throw providerError(message, !isTemporary(error), error.headers?.get('retry-after'))
    })
  let text = ''
  for await (const { choices } of stream) {
    const choice = choices.at(0)
    text += choice?.delta.content || choice?.delta.refusal || ''
    onText(text)
    if (choice?.finish_reason === 'stop') return text
    // A limit or the content filter has cut the reply short.
    if (choice?.finish_reason || text.length >= TEXT_MAX) return text && `${text.slice(0, TEXT_MAX - 1)}…`
  }
  throw new Error('the reply of the model broke off')
}
