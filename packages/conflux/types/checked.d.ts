/** One finding of a schema. */
export interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

type Result<Output> = { readonly value: Output, readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] }

/** A [Standard Schema](https://standardschema.dev), as valibot, zod and arktype create it. It must be synchronous. */
export interface Schema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => Result<Output> | Promise<Result<Output>>
    readonly types?: { readonly input: Input, readonly output: Output } | undefined
  }
}

/** One reason for a rejection. The error's `data.issues` has at most ten. */
export interface Issue {
  /** The position of the argument, from 0, and then the keys that lead to the field. */
  path: (string | number)[]
  message: string
}

type Side<Of, Name extends 'input' | 'output'> = Of extends Schema ? NonNullable<Of['~standard']['types']>[Name] : never

type Outputs<Schemas extends readonly Schema[]> = { -readonly [Position in keyof Schemas]: Side<Schemas[Position], 'output'> }

/** The last arguments are optional if their schemas accept `undefined`. */
type Inputs<Schemas extends readonly Schema[], Optional extends unknown[] = []> =
  Schemas extends readonly [...infer Before extends Schema[], infer Last]
    ? undefined extends Side<Last, 'input'> ? Inputs<Before, [Side<Last, 'input'>?, ...Optional]>
      : [...{ -readonly [Position in keyof Schemas]: Side<Schemas[Position], 'input'> }, ...Optional]
    : Schemas extends readonly [] ? Optional : Side<Schemas[number], 'input'>[]

/**
 * Returns a method, view or signal that checks its arguments, one schema for each, before it calls `run` with the schemas' outputs.
 * It rejects an invalid or surplus argument. The message names the first field, and `data.issues` lists the others, too.
 */
export function checked<const Schemas extends readonly Schema[], Context, Value>(
  schemas: Schemas, run: (context: Context, ...args: Outputs<Schemas>) => Value
): (context: Context, ...args: Inputs<Schemas>) => Value
