// The parts of `accountOf` that need no browser. `forms-pages.test.mjs` has the others.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createAuthClient } from 'better-auth/client'
import { jwtClient } from 'better-auth/client/plugins'
import { accountOf } from 'conflux/better-auth/client'

test("a proxy's page with the status 200 signs no user out", async () => {
  const user = { id: 'a', name: 'Anna' }
  let answer = () => Response.json({ user, session: {} })
  const auth = createAuthClient({
    baseURL: 'http://127.0.0.1',
    plugins: [jwtClient()],
    fetchOptions: { customFetchImpl: async () => answer() },
  })
  const account = accountOf(auth)
  const refetch = () => auth.$store.atoms.session.get().refetch()
  await refetch()
  assert.deepEqual(account.user(), user)

  answer = () => new Response('<p>Down for maintenance', { headers: { 'content-type': 'text/html' } })
  await assert.rejects(account.token(), /not available/)
  await refetch()
  assert.deepEqual([account.user(), auth.$store.atoms.session.get().error], [user, null])
})
