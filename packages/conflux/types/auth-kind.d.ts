/**
 * The kind of room in which `conflux/better-auth` stores its records. Import it in a container. The guide is `docs/guide/accounts.md`.
 *
 * @module conflux/better-auth/kind
 */

import type { Context } from '../index.js'

/** A user, a session, or any other record of better-auth. Dates are ISO strings. */
export interface AuthRecord {
  /** The id of the record. */
  id: string
  [field: string]: string | number | boolean | null
}

/** The creation, change or removal of one record. */
export interface AuthWrite {
  /** The record's model in better-auth, such as `user` or `session`. */
  model: string
  /** The id of the record. */
  id: string
  /** The values that the record must still have, or `null` if it must not exist. */
  expected: Partial<AuthRecord> | null
  /** The new values, or `null` to remove the record. */
  patch: Record<string, AuthRecord[string]> | null
  /** The lists of fields whose values no other record of the model may have. */
  unique?: string[][]
  /** The field with the time at which the record expires. The record is removed a day later. */
  expiresBy?: string
  /** Whether a removal also succeeds if the record does not exist. */
  mayBeGone?: boolean
}

/** The state of one room of this kind. */
export interface AuthState {
  /** The records that this room stores. */
  records: Record<string, Record<string, AuthRecord>>
  /** The claims of each record, and the time of its removal. */
  notes: Record<string, { claims: string[]; removeAt: number | null }>
  /** The unique values that are taken. */
  claims: Record<string, true>
  /** The number of records and claims. */
  size: number
  /** The record that is removed first. */
  next: { name: string; time: number } | null
}

/** The options of {@link authKind}. */
export interface AuthKindOptions {
  /**
   * Runs in the call that writes a record. For a record of a user, it may change one other room with `also`. It may reject a write, but not
   * the removal of an expired record.
   */
  onWrite?: (
    call: Context<unknown>,
    write: { model: string; before: AuthRecord | null; after: AuthRecord | null },
  ) => void
}

type Action = { changes: unknown[] }

/** The container that {@link authKind} returns. */
export interface AuthKind {
  /** An empty room. */
  initialState: AuthState
  /** The kind has no public methods. */
  methods: {}
  /** The methods that write records, and remove expired ones. */
  internal: {
    /** Makes all writes, or none. Perform it in the room that has the kind's name. */
    write: (call: Context<AuthState>, writes: AuthWrite[]) => Action | null
    apply: (call: Context<AuthState>, changes: unknown[]) => Action
    expire: (call: Context<AuthState>, name: string) => Action | null
  }
  /** Applies the changes of a write. */
  reduce: (state: AuthState, action: Action) => void
  /** Schedules the removal of the next expired record. */
  wake: (state: AuthState) => { time: number; method: string; args: string[] } | null
  /** Returns whether the leader may remove the room. */
  ended: (state: AuthState) => boolean
  /** The table `auth`, from which the adapter reads. */
  tables: { auth: { from: string; columns: Record<string, 'json'>; indexes: string[][] } }
}

/** Returns the kind of room that stores the records of better-auth. It admits no users. */
export function authKind(options?: AuthKindOptions): AuthKind
