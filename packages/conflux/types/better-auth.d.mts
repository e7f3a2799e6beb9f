/**
 * A database for better-auth in the rooms of a cluster. It runs in Node, as an ES module. It needs better-auth 1.7.8 or later, and a
 * container in JavaScript at format level 5. The guide is `docs/guide/accounts.md`.
 *
 * **Storage**
 *
 * - The records are spread over 1,024 rooms, which may sleep. Plugins and additional fields need no migration.
 * - The adapter reads the table `auth`, which has the columns `model`, `id`, `field` and `value`. **That table has the hashes of passwords
 *   and the tokens of sessions.** The file that `conflux sql --output` writes contains them, too.
 * - While a node builds the table, a request waits for 10 seconds and then fails.
 * - Sessions and verifications are removed a day after they have expired.
 * - The adapter refuses the option `generateId: 'serial'`.
 *
 * **Queries**
 *
 * - A condition `eq` or `in` on a string or a boolean uses an index. Other queries read all records of their model.
 * - Comparisons respect case, as in PostgreSQL. The mode `insensitive` ignores case only for ASCII letters.
 *
 * **Constraints and transactions**
 *
 * - A unique field or index is enforced for the records that are written after it was declared.
 * - A removal follows `onDelete` of the fields that refer to the record. A write does not check that the record to which it refers exists.
 * - A transaction is one call if it reaches at most 15 rooms. It reaches one room for each record, one for each unique value, and a second
 *   one for each user. A larger transaction is committed in steps, and the earlier steps stay if a later step fails.
 * - The commit checks unique values, and the fields in the conditions and increments of its writes. If that check fails in the first step,
 *   the transaction runs again. Transactions that have conflicted take turns.
 * - If a transaction is not committed, the cookies and tokens that it has put into the answer are removed.
 * - Expired counts of rate limits are removed in the background.
 *
 * @module conflux/better-auth
 */

import type { BetterAuthOptions, DBAdapter } from 'better-auth'
import type { AsOperator } from './server.js'

/** The options of {@link confluxAdapter} and {@link authServer}. */
export interface AdapterOptions {
  /** The name of `authKind()` among the application's kinds. Default: `auth`. */
  kind?: string
}

/** The value of better-auth's option `database`. */
export type Database = (options: BetterAuthOptions) => DBAdapter

/** The part of `asOperator` that the adapter uses. A test of `conflux/testing` has it, too. */
export type Operator = Pick<AsOperator, 'sql'> & {
  room: (name: any) => { perform: (...args: any[]) => Promise<void> }
}

/** Returns a database for better-auth in the rooms of `authKind()`. Pass it as the option `database` if you create better-auth yourself. */
export function confluxAdapter(operator: Operator, options?: AdapterOptions): Database

/** The result of {@link authServer}. */
export interface AuthServer<Auth, Own extends Operator> {
  /** Answers a request under `/api/auth/`. It gives better-auth the client's real address, for its rate limits, and lets addresses take turns. Those limits do not apply to `/token`, unless `rateLimit.customRules` has a rule for it. */
  fetch: (request: Request, context: { asOperator: Own; address: string }) => Promise<Response>
  /** Returns the instance of better-auth, for example to call `api.getSession`. */
  of: (operator: Own) => Auth
}

/** Creates better-auth at the first request, because only a request brings `asOperator`. `create` returns the instance of better-auth. */
export function authServer<
  Auth extends { handler: (request: Request) => Promise<Response> },
  Own extends Operator = AsOperator,
>(create: (database: Database, operator: Own) => Auth, options?: AdapterOptions): AuthServer<Auth, Own>
