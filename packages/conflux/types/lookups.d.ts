// The types of `find`, `count` and `each`. They follow the rules of `lookup.rs`. A mistake becomes a string type, which TypeScript's error
// then shows.

import type { ColumnValue, ColumnsOf, EntryAt } from './tables.js'

/** All that the types know of one table. */
interface TableFacts {
  name: string
  /** The container that declares the table. */
  kind: unknown
  row: object
  /** The order of each index, as a list of columns. It is `string[]` if the declaration has wide types, as without `as const`. */
  order: readonly string[]
}

/** A table of an application that has not registered its rooms. */
interface AnyTable extends TableFacts {
  kind: any
  row: { room: string; [column: string]: any }
  order: string[]
}

/** The names of a path's `$` parts, in their order. */
type KeyList<Path> = Path extends `${infer Part}.${infer Rest}`
  ? [...KeyList<Part>, ...KeyList<Rest>]
  : Path extends `$${infer Key}`
    ? [Key]
    : []

/** The values of a field. Unlike `ColumnValue`, it has `undefined` for the entries that lack the field. */
type FieldValue<Entry, Name> = Entry extends null | undefined
  ? never
  : [ColumnValue<Entry, Name>] extends [never]
    ? undefined
    : ColumnValue<Entry, Name> | (Entry extends Record<Name & string, unknown> ? never : MissingIn<Entry>)

/** An object may lack a field that is optional, or that only its index signature has. */
type MissingIn<Entry> = Entry extends readonly unknown[] | string | number | boolean ? never : undefined

/** The values that a column of a type can hold. */
type Stored<Type> = Type extends 'integer' | 'real'
  ? number
  : Type extends 'boolean'
    ? boolean
    : Type extends 'json'
      ? any
      : string

/** The value of a field in a row. It keeps a narrower type of the state, such as a union of strings. */
type RowValue<Type, Value> = Type extends 'roomId'
  ? string | null
  : unknown extends Value
    ? Stored<Type> | null
    : Value extends null | undefined
      ? null
      : Value extends Stored<Type>
        ? Value
        : Stored<Type>

/** The entries of a table. The type of an initial state without an annotation may not show them. */
type EntryOf<State, Path> = [NonNullable<EntryAt<State, Path>>] extends [never]
  ? unknown
  : EntryAt<State, Path>

type RowOf<Room, Entry, Key extends string, Columns> = {
  -readonly [Name in 'room' | Key | keyof Columns]: Name extends 'room'
    ? Room
    : Name extends Key
      ? Stored<Name extends keyof Columns ? Columns[Name] : 'text'>
      : RowValue<Columns[Name & keyof Columns], unknown extends Entry ? unknown : FieldValue<Entry, Name>>
} & {}

/** The indexes of a table, including the one without columns that every table has. */
type IndexOf<Table> =
  | []
  | (Table extends { indexes: readonly (infer Index)[] } ? Index : never)
  | (Table extends { unique: readonly { columns: infer Index }[] } ? Index : never)

/** `room` and the keys follow the columns of an index. `NextColumn` skips those that then occur twice. */
type OrderOf<Index, Path> = Index extends readonly string[] ? [...Index, 'room', ...KeyList<Path>] : never

type FactsOf<Name extends string, Kind, Room, State, Table> = Table extends { from: infer Path }
  ? string extends Path
    ? { name: Name; kind: Kind; row: { room: Room; [column: string]: any }; order: string[] }
    : {
        name: Name
        kind: Kind
        row: RowOf<Room, EntryOf<State, Path>, KeyList<Path>[number], ColumnsOf<Table>>
        order: OrderOf<IndexOf<Table>, Path>
      }
  : never

/** The tables of one container. Only these two exports are read, because the types of its mutations may depend on the result. */
type TablesOfKind<Kind, Room> = Kind extends { initialState: infer State; tables: infer Tables }
  ? { [Name in keyof Tables & string]: FactsOf<Name, Kind, Room, State, Tables[Name]> }[keyof Tables & string]
  : never

/** The tables of all kinds, or of the only container, as a union. */
export type TablesOf<All> = 0 extends 1 & All
  ? AnyTable
  : All extends { initialState: unknown }
    ? TablesOfKind<All, string>
    : { [Name in keyof All & string]: TablesOfKind<All[Name], Name | `${Name}/${string}`> }[keyof All &
        string]

/** The table with a name. Any other name may belong to a kind whose type does not list its tables. */
export type Named<Table, Name> = [Extract<Table, { name: Name }>] extends [never]
  ? Unlisted<Table>
  : Extract<Table, TableFacts & { name: Name }>

type Unlisted<Table> = Table extends TableFacts ? (string extends Table['name'] ? Table : never) : never

type Scalar = string | number | boolean

/** At least one bound. */
type Bounds<Value> = { gt?: Value; gte?: Value; lt?: Value; lte?: Value } & (
  | { gt: Value }
  | { gte: Value }
  | { lt: Value }
  | { lte: Value }
)

type Widened<Value> = Value extends string ? string : Value extends number ? number : Value & boolean

type ConditionFor<Value> = unknown extends Value
  ? Scalar | null | Bounds<Scalar>
  : (Value & Scalar) | (Widened<Value> & {}) | null | Bounds<Widened<Value>>

/** The conditions that the columns of a table admit, whatever its indexes. */
export type Conditions<Table extends TableFacts> = {
  readonly [Name in keyof Table['row']]?: ConditionFor<Name extends 'room' ? string : Table['row'][Name]>
}

/** The columns with a condition. In a union of literals, each member has the columns of the others as optional and undefined. */
type Given<Where> = {
  [Name in keyof Where]-?: [{}, Where[Name]] extends [Pick<Where, Name>, undefined] ? never : Name
}[keyof Where] &
  string

/** The given columns whose condition may have a type. A condition of the type `any` counts as a plain value. */
type Having<Where, Type> = {
  [Name in Given<Where>]: 0 extends 1 & Where[Name]
    ? never
    : [Extract<Where[Name], Type>] extends [never]
      ? never
      : Name
}[Given<Where>]

/** The columns whose condition equals none of their values. As with `===`, any string may equal a member of a union of strings. */
type Impossible<Where, Row> = {
  [Name in Given<Where> & keyof Row]: [Where[Name] & (Row[Name] | null)] extends [never] ? Name : never
}[Exclude<Given<Where> & keyof Row, Having<Where, object>>]

type NameIn<Column> = Column extends `${infer Name} desc` ? Name : Column

/** The column of an order that follows the equalities, `''` at its end, or `never` if the order does not begin with them. */
type NextColumn<Order, Equal, Seen = never> = Order extends readonly [infer First, ...infer Rest]
  ? NameIn<First> extends Equal | Seen
    ? NextColumn<Rest, Exclude<Equal, NameIn<First>>, Seen | NameIn<First>>
    : [Equal] extends [never]
      ? First
      : never
  : [Equal] extends [never]
    ? ''
    : never

/** One member of a union. */
type LastOf<Union> = (Union extends unknown ? (take: () => Union) => void : never) extends (
  take: infer All,
) => void
  ? All extends () => infer Last
    ? Last & string
    : never
  : never

/** The members of a union, in quotes and with commas. */
type Listed<Union, Last extends string = LastOf<Union>> = [Exclude<Union, Last>] extends [never]
  ? `'${Last}'`
  : `${Listed<Exclude<Union, Last>>}, '${Last}'`

type NoIndex<
  Name extends string,
  Equal,
  Bounded,
> = `the table ${Name} has no index for these conditions: add [${[Bounded] extends [never]
  ? Listed<Equal>
  : [Equal] extends [never]
    ? Listed<Bounded>
    : `${Listed<Equal>}, ${Listed<Bounded>}`}] to its indexes`

type MistakeInLookup<Table extends TableFacts, Equal, Bounded> = [Exclude<Bounded, LastOf<Bounded>>] extends [
  never,
]
  ? [
      Extract<NameIn<NextColumn<Table['order'], Equal>>, [Bounded] extends [never] ? string : Bounded>,
    ] extends [never]
    ? NoIndex<Table['name'], Equal, Bounded>
    : never
  : `only one column can have bounds, but ${Listed<Bounded>} have them`

type MistakeInJob<Table extends TableFacts, Equal, Bounded> = [Bounded] extends [never]
  ? 'room' extends NextColumn<Table['order'], Equal>
    ? never
    : 'room' extends Equal
      ? 'a job visits rooms, so room cannot have a condition: use also for one room'
      : NoIndex<Table['name'], Equal, never>
  : `a job takes only equalities, but ${Listed<Bounded>} has bounds`

type MistakeInColumns<Table extends TableFacts, Where> = [Given<Where>] extends [keyof Table['row']]
  ? [Having<Where, undefined>] extends [never]
    ? [Impossible<Where, Table['row']>] extends [never]
      ? never
      : `no row can have that value in ${Listed<Impossible<Where, Table['row']>>}`
    : `the condition for ${Listed<Having<Where, undefined>>} may be undefined`
  : `the table ${Table['name']} has no column ${Listed<Exclude<Given<Where>, keyof Table['row']>>}`

/** After conditions that `Conditions` does not admit, TypeScript infers that type itself, and its own error is the clearer one. */
type MistakeIn<Table extends TableFacts, Where, Use> =
  Conditions<Table> extends Where
    ? never
    : Where extends unknown
      ? string extends Table['order'][number] | keyof Where
        ? never
        : [MistakeInColumns<Table, Where>] extends [never]
          ? Use extends 'job'
            ? MistakeInJob<Table, Exclude<Given<Where>, Having<Where, object>>, Having<Where, object>>
            : MistakeInLookup<Table, Exclude<Given<Where>, Having<Where, object>>, Having<Where, object>>
          : MistakeInColumns<Table, Where>
      : never

/** The conditions themselves if an index of the table answers them, and otherwise the mistake. */
export type Indexed<Table extends TableFacts, Where, Use extends 'lookup' | 'job'> = [
  MistakeIn<Table, Where, Use>,
] extends [never]
  ? Where
  : NoInfer<MistakeIn<Table, Where, Use>>
