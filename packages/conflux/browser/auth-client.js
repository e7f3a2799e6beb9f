// `conflux/better-auth/client`: connects the client of better-auth to the users' client.
import { Listeners, until } from './users/listeners.js'

/** @typedef {import('../types/auth-client.js').AuthClient} AuthClient */
/** @typedef {import('../types/auth-client.js').User} User */

/** better-auth needs the network to name the user, so the device remembers the last one. Other tabs see each change of this key. */
const USER_KEY = 'conflux:account'

const UNAVAILABLE = 'The server is not available. Try again.'

export class AccountError extends Error {
  name = 'AccountError'

  /** @param {{ status?: number, code?: string, message?: string }} failure @param {ErrorOptions} [options] */
  constructor({ status = 0, code, message }, options) {
    // Only a refusal is meant for the user. A proxy's answer has no message.
    super((status < 500 && message) || UNAVAILABLE, options)
    this.status = status
    this.code = code
  }
}

/** @type {typeof import('../types/auth-client.js').dataOf} */
export async function dataOf(request) {
  const { data, error } = await Promise.resolve(request).catch((cause) => {
    throw new AccountError({}, { cause })
  })
  if (error) throw new AccountError(error)
  return /** @type {any} */ (data)
}

/** @param {AuthClient} auth @returns {import('../types/auth-client.js').Account} */
export function accountOf(auth) {
  if (typeof auth?.token !== 'function' || typeof auth.$store?.atoms?.session?.subscribe !== 'function')
    throw new TypeError('accountOf takes the result of createAuthClient({ plugins: [jwtClient()] })')
  const { session } = auth.$store.atoms
  const listeners = new Listeners()
  let user = storedUser()

  /** @param {User | null | undefined} next */
  function show(next) {
    if (JSON.stringify(next) === JSON.stringify(user)) return
    user = next
    listeners.notify(console.error)
  }

  /** @param {User | null} next */
  function remember(next) {
    storeUser(next)
    show(next)
  }

  /** Resolves once the session is read again. A later request cancels an earlier one, so that no old answer counts. */
  async function refresh() {
    await session.get().refetch()
    await until(
      (listener) => session.listen(listener),
      () => !session.get().isRefetching,
    )
  }

  session.subscribe((/** @type {any} */ { data, error, isPending, isRefetching }) => {
    if (error || isPending || isRefetching) return
    if (data === null) remember(null)
    // A proxy's own page has no user, and says nothing about the session.
    else if (data?.user) remember({ id: data.user.id, name: data.user.name })
  })
  globalThis.window?.addEventListener?.('storage', ({ key }) => {
    if (key !== USER_KEY) return
    // This also cancels a request that has the previous user's cookie.
    void refresh()
    show(storedUser())
  })

  return {
    user: () => user,
    userId: () => user && user.id,
    subscribe: (listener) => listeners.add(listener),

    async token() {
      const data = await dataOf(auth.token()).catch((error) => {
        if (error.status !== 401) throw error
        return { token: null }
      })
      const token = data?.token
      if (token === undefined) throw new AccountError({})
      // The session may have ended, or begun, without this tab. `userId` must name the user of the token.
      if ((token && subjectOf(token)) !== (user && user.id)) await refresh()
      return token
    },

    follow(client) {
      let id = user && user.id
      return listeners.add(() => {
        const before = id
        id = user && user.id
        // The first token names the first user.
        if (before !== undefined && id !== before) void client.reconnect()
      })
    },

    async signOut() {
      const answer = await dataOf(auth.signOut())
      // A captive portal answers each request with a page of its own.
      if (answer?.success !== true) throw new AccountError({})
      void refresh()
      remember(null)
    },
  }
}

/** @param {string} token @returns {string} */
const subjectOf = (token) =>
  JSON.parse(atob(token.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))).sub

/** @returns {User | null | undefined} */
function storedUser() {
  try {
    const text = globalThis.document && localStorage.getItem(USER_KEY)
    return text ? JSON.parse(text) : undefined
  } catch {
    return undefined
  }
}

/** @param {User | null} user */
function storeUser(user) {
  try {
    if (globalThis.document) localStorage.setItem(USER_KEY, JSON.stringify(user))
  } catch {
    // Without storage, the page needs the network to know its user.
  }
}
