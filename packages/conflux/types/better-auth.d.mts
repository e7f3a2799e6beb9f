import type { BetterAuthOptions, DBAdapter } from 'better-auth'
import type { AsOperator } from './server.js'

export interface AdapterOptions {
  /** The name of `authKind()` among the application's kinds. Default: `auth`. */
  kind?: string
}

/** The value of better-auth's option `database`. */
export type Database = (options: BetterAuthOptions) => DBAdapter

/** The part of `asOperator` that the adapter uses. A test of `conflux/testing` has it, too. */
export type Operator = Pick<AsOperator, 'sql'> & { room: (name: any) => { perform: (...args: any[]) => Promise<void> } }

/** Returns a database for better-auth in the rooms of `authKind()`. */
export function confluxAdapter(operator: Operator, options?: AdapterOptions): Database

export interface AuthServer<Auth, Own extends Operator> {
  /** Answers a request under `/api/auth/`. It gives better-auth the client's real address, for its rate limits. */
  fetch: (request: Request, context: { asOperator: Own, address: string }) => Promise<Response>
  /** Returns the instance of better-auth, for example to call `api.getSession`. */
  of: (operator: Own) => Auth
}

/** Creates better-auth at the first request, because only a request brings `asOperator`. */
export function authServer<Auth extends { handler: (request: Request) => Promise<Response> }, Own extends Operator = AsOperator>(
  create: (database: Database, operator: Own) => Auth, options?: AdapterOptions,
): AuthServer<Auth, Own>
