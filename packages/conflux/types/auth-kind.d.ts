import type { Context } from '../index.js'

/** A user, a session, or any other record of better-auth. Dates are ISO strings. */
export interface AuthRecord { id: string, [field: string]: string | number | boolean | null }

/** The creation, change or removal of one record. */
export interface AuthWrite {
  model: string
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

export interface AuthState {
  records: Record<string, Record<string, AuthRecord>>
  /** The claims of each record, and the time of its removal. */
  notes: Record<string, { claims: string[], removeAt: number | null }>
  /** The unique values that are taken. */
  claims: Record<string, true>
  /** The number of records and claims. */
  size: number
  /** The record that is removed first. */
  next: { name: string, time: number } | null
}

export interface AuthKindOptions {
  /** Runs in the call that writes a record. For a record of a user, it may change one other room with `also`. */
  onWrite?: (call: Context<unknown>, write: { model: string, before: AuthRecord | null, after: AuthRecord | null }) => void
}

type Action = { changes: unknown[] }

export interface AuthKind {
  initialState: AuthState
  methods: {}
  internal: {
    /** Makes all writes, or none. Perform it in the room that has the kind's name. */
    write: (call: Context<AuthState>, writes: AuthWrite[]) => Action | null
    apply: (call: Context<AuthState>, changes: unknown[]) => Action
    expire: (call: Context<AuthState>, name: string) => Action | null
  }
  reduce: (state: AuthState, action: Action) => void
  wake: (state: AuthState) => { time: number, method: string, args: string[] } | null
  ended: (state: AuthState) => boolean
  tables: Record<string, { from: string, columns: Record<string, 'json'>, indexes: string[][] }>
}

/** Returns the kind of room that stores the records of better-auth. It admits no users. */
export function authKind(options?: AuthKindOptions): AuthKind
