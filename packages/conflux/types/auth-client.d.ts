/**
 * Connects the client of better-auth to the client of `conflux/users`, in a page. The guide is `docs/guide/accounts.md`.
 *
 * @module conflux/better-auth/client
 */

/** The result of a request of better-auth's client. */
export interface AuthResult<Data = unknown> {
  /** The answer, if the request has succeeded. */
  data: Data
  /** The reason why the request has failed. */
  error: { status?: number; code?: string | undefined; message?: string | undefined } | null
}

/** The members of `createAuthClient({ plugins: [jwtClient()] })` that {@link accountOf} uses. */
export interface AuthClient {
  /** Requests a token for the session. */
  token: () => Promise<AuthResult<{ token: string } | null>>
  /** Ends the session. */
  signOut: () => Promise<AuthResult<{ success: boolean } | null>>
  /** Has the state of the session. */
  $store: { atoms: Record<string, any> }
}

/** A request of better-auth's client has failed. The message is fit to show to a user. */
export class AccountError extends Error {
  private constructor()
  /** The HTTP status, or 0 if better-auth has not answered. */
  readonly status: number
  /** The code of better-auth, such as `INVALID_EMAIL_OR_PASSWORD`. */
  readonly code: string | undefined
}

/** Resolves with the data of a request of better-auth's client, or rejects with an {@link AccountError}. */
export function dataOf<Result extends AuthResult>(
  request: PromiseLike<Result>,
): Promise<Exclude<Result, { error: object }>['data']>

/** A signed-in user. */
export interface User {
  /** The id that better-auth has given the user. It is `caller` without the issuer's name. */
  readonly id: string
  /** The name with which the user has signed up. */
  readonly name: string
}

/** The account that is signed in on this device. Its functions need no `this`. */
export interface Account {
  /** The option `token` of `connect`. It resolves with `null` if no user is signed in, and rejects during an outage. */
  token: () => Promise<string | null>
  /**
   * Returns the user, `null` if no user is signed in, or `undefined` until this device has had an answer. The device remembers the result
   * in `localStorage`, so it is there without a network, and an outage does not change it.
   */
  user: () => User | null | undefined
  /** The option `user` of `offline`. It returns the id of the user, or else the result of `user`. */
  userId: () => string | null | undefined
  /** Calls `listener` whenever `user` has changed, also by a sign-in or a sign-out in another tab. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Reconnects a client whenever another user, or no user, is signed in. Returns a function that ends this. */
  follow: (client: { reconnect: () => Promise<void> }) => () => void
  /** Ends the session, and rejects unless the server has confirmed that. Pass it to `client.signOut`. */
  signOut: () => Promise<void>
}

/** Returns the account of a client of better-auth that has the plugin `jwtClient`. Call it once for a page. */
export function accountOf(auth: AuthClient): Account
