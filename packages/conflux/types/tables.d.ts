// Compares the declaration of a table with the type of the state. A mistake becomes a string type, which TypeScript's error then shows.

type ColumnType = 'text' | 'name' | 'integer' | 'real' | 'boolean' | 'json' | 'roomId'

/** The field with a name, or `never`. A numeric key is a string in JSON. */
type FieldOf<Value, Name> = {
  [Key in keyof Value]-?: Key extends string | number ? (Name extends `${Key}` ? Value[Key] : never) : never
}[keyof Value]

/** The values that one part of a path reaches. */
type Step<Value, Part> = unknown extends Value
  ? unknown
  : Value extends readonly (infer Item)[]
    ? Part extends `$${string}` | `${number}`
      ? Item
      : never
    : Value extends object
      ? Part extends `$${string}`
        ? Value[keyof Value]
        : FieldOf<Value, Part>
      : never

/** The entries that a path reaches, or `never` if the state has no such path. */
export type EntryAt<Value, Path> = Path extends ''
  ? Value
  : Path extends `${infer Part}.${infer Rest}`
    ? EntryAt<Step<Value, Part>, Rest>
    : Step<Value, Path>

/** The names of a path's `$` parts. */
type KeysOf<Path> = Path extends `${infer Part}.${infer Rest}`
  ? KeysOf<Part> | KeysOf<Rest>
  : Path extends `$${infer Key}`
    ? Key
    : never

/** The values of a column. The column `value` has an entry that is not an object. */
export type ColumnValue<Entry, Name> = unknown extends Entry
  ? unknown
  : Entry extends readonly unknown[] | string | number | boolean
    ? Name extends 'value'
      ? Entry
      : never
    : Entry extends object
      ? FieldOf<Entry, Name>
      : never

/** The types of the columns that can hold a value. */
type TypesFor<Value> = unknown extends Value
  ? ColumnType
  : | 'json'
    | (Value extends string ? 'text' | 'name' : never)
    | (Value extends number | `${number}` ? 'integer' | 'real' : never)
    | (Value extends boolean ? 'boolean' : never)

type CheckedColumn<Entry, Path, Name> =
  Name extends KeysOf<Path>
    ? 'text' | 'name' | 'integer'
    : [ColumnValue<Entry, Name>] extends [never]
      ? 'roomId' | `the entries have no field ${Name & string}`
      : 'roomId' | TypesFor<ColumnValue<Entry, Name>>

export type ColumnsOf<Table> = Table extends { columns: infer Columns } ? Columns : {}
type IndexedColumn<Table, Path> = 'room' | KeysOf<Path> | (keyof ColumnsOf<Table> & string)

/** The form that a table must have, given its own path and the names of its columns. */
export type CheckedTable<State, Table> = Table extends { from: infer Path extends string }
  ? [EntryAt<State, Path>] extends [never]
    ? {
        from: `the state has no path ${Path}`
        columns?: unknown
        indexes?: unknown
        unique?: unknown
        search?: unknown
      }
    : {
        from: Path
        columns?: { [Name in keyof ColumnsOf<Table>]: CheckedColumn<EntryAt<State, Path>, Path, Name> }
        indexes?: readonly (readonly `${IndexedColumn<Table, Path>}${'' | ' desc'}`[])[]
        unique?: readonly {
          columns: readonly `${IndexedColumn<Table, Path>}${'' | ' desc'}`[]
          message: string
        }[]
        search?: readonly (keyof ColumnsOf<Table>)[]
      }
  : { from: string }
