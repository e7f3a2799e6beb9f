// Sends mail through Resend.

import { Resend } from 'resend'
import { env } from './env.ts'
import { providerError, providerTimeout } from './providers.ts'

export type Mail = { to: string; subject: string; text: string }

// The SDK also reads RESEND_BASE_URL.
const resend = new Resend(env('RESEND_KEY'))
const from = env('MAIL_FROM')

/** Of several mails with the same `idempotencyKey`, Resend sends one. */
export async function sendMail(
  mail: Mail,
  idempotencyKey: string = crypto.randomUUID(),
  signal: AbortSignal = AbortSignal.timeout(providerTimeout()),
): Promise<void> {
  const { error, headers } = await resend.emails.send({ from, ...mail }, { idempotencyKey, signal })
  if (!error) return
  // A wrong key or domain can be fixed while the mail waits, but the mail itself cannot.
  const isMailWrong =
    error.statusCode === 400 || error.statusCode === 422 || error.name === 'invalid_idempotent_request'
  const message = `Resend has not accepted a mail: ${error.name}: ${error.message}`
  console.error(message)
  throw providerError(message, isMailWrong, headers?.['retry-after'])
}
