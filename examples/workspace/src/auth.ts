import { jwtClient } from 'better-auth/client/plugins'
import { createAuthClient } from 'better-auth/react'

export const auth = createAuthClient({ plugins: [jwtClient()] })

/** Turns the error in a result of better-auth into an exception. */
export async function checked<Data>(
  request: Promise<{ data: Data | null; error: { code?: string; message?: string } | null }>,
): Promise<Data> {
  const { data, error } = await request
  if (error?.code === 'EMAIL_NOT_VERIFIED')
    throw new Error('Confirm your address first: choose “I forgot my password”.')
  if (error) throw new Error(error.message || 'The server is not available. Try again.')
  return data!
}

/** Returns a token for the nodes. If the session has ended elsewhere, the page returns to the form for signing in. */
export async function token() {
  const request = auth.token()
  if ((await request).error?.status === 401) auth.$store.notify('$sessionSignal')
  return (await checked(request)).token
}
