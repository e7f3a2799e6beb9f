// Sends mail through Resend.

import { env } from './env.ts'

const url = env('RESEND_URL', 'https://api.resend.com')
const apiKey = env('RESEND_KEY')
const from = env('MAIL_FROM')

/** Of several mails with the same `key`, Resend sends one. */
export async function sendMail(
  mail: { to: string; subject: string; text: string },
  key: string = crypto.randomUUID(),
  signal = AbortSignal.timeout(20_000),
) {
  const response = await fetch(`${url}/emails`, {
    method: 'POST',
    signal,
    body: JSON.stringify({ from, ...mail }),
    headers: {
      authorization: `Bearer ${apiKey}`,
      'content-type': 'application/json',
      'idempotency-key': key,
    },
  })
  await response.body?.cancel()
  if (!response.ok) throw new Error(`the mail service answered with ${response.status}`)
}
