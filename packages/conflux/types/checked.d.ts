/**
 * Checks the arguments of methods, views and signals with schemas, and the declarations of tables with types. Import it in a container.
 *
 * @module conflux/checked
 */

import type { CheckedTable } from './tables.js'

/** One finding of a schema. */
export interface SchemaIssue {
  /** The schema's description of the problem. */
  readonly message: string
  /** The keys that lead to the invalid field. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

type Result<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] }

/** A [Standard Schema](https://standardschema.dev), as valibot, zod and arktype create it. It must be synchronous. */
export interface Schema<Input = unknown, Output = Input> {
  /** The property through which a library implements Standard Schema. */
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => Result<Output> | Promise<Result<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

/** One reason for a rejection. The error's `data.issues` has at most ten. */
export interface Issue {
  /** The position of the argument, from 0, and then the keys that lead to the field. */
  path: (string | number)[]
  /** The schema's description of the problem. */
  message: string
}

type Side<Of, Name extends 'input' | 'output'> = Of extends Schema
  ? NonNullable<Of['~standard']['types']>[Name]
  : never

type Outputs<Schemas extends readonly Schema[]> = {
  -readonly [Position in keyof Schemas]: Side<Schemas[Position], 'output'>
}

/** The last arguments are optional if their schemas accept `undefined`. */
type Inputs<Schemas extends readonly Schema[], Optional extends unknown[] = []> = Schemas extends readonly [
  ...infer Before extends Schema[],
  infer Last,
]
  ? undefined extends Side<Last, 'input'>
    ? Inputs<Before, [Side<Last, 'input'>?, ...Optional]>
    : [...{ -readonly [Position in keyof Schemas]: Side<Schemas[Position], 'input'> }, ...Optional]
  : Schemas extends readonly []
    ? Optional
    : Side<Schemas[number], 'input'>[]

/**
 * Returns a method, view or signal that checks its arguments, with one schema for each. It then calls `run` with the context and the
 * schemas' outputs. It rejects an invalid or surplus argument.
 *
 * - A rejection has the data `{ issues }`, with at most ten entries of the type {@link Issue}. Keys and messages are cut at 200 characters.
 * - The rejection's message is the message of the first issue, so write the schemas' messages for your users. If the issue is in a
 *   field of an object, the name of the innermost field comes first, as in `title: Write some text.` Positions are only in `issues`.
 * - An asynchronous schema fails the call.
 * - A page cannot send `undefined` as an argument. To let a page skip an argument that is not the last, let its schema accept `null`.
 */
export function checked<const Schemas extends readonly Schema[], Context, Value>(
  schemas: Schemas,
  run: (context: Context, ...args: Outputs<Schemas>) => Value,
): (context: Context, ...args: Inputs<Schemas>) => Value

/**
 * Returns a function through which TypeScript checks the export `tables` against the type of the state. The function returns its argument
 * unchanged.
 *
 * ```ts
 * export const tables = checkedTables<State>()({
 *   issues: { from: 'issues.$id', columns: { id: 'integer', title: 'text' }, indexes: [['title']] },
 * })
 * ```
 *
 * - `from` must be a path that the state can have.
 * - Each column must be a `$` part of that path, a field of the entries, or of the type `roomId`.
 * - A string needs the type `text` or `name`, a number `integer` or `real`, and a boolean `boolean`. The type `json` fits every field.
 * - `indexes`, `unique` and `search` must name columns of the table.
 */
export function checkedTables<State>(): <
  const Tables extends { [Name in keyof Tables]: CheckedTable<State, Tables[Name]> },
>(
  tables: Tables,
) => Tables
