// The room `auth` holds the tables of better-auth. Only server/auth.ts reads and writes them.

import type { Context, Effect, ViewContext } from 'conflux'
import { DAY, SERVER, accountRoom, callerOf } from '../rules.ts'

/** Dates are ISO strings, which compare as the dates do. */
type Value = string | number | boolean | null
export type Row = { id: string } & Record<string, Value>
export type Condition = { field: string, operator: string, value: Value | Value[], connector?: 'AND' | 'OR' }

/**
 * better-auth removes an `expiring` row only when its browser returns. It writes a user and their password separately, so a crash
 * can leave an `unfinished` user, who could neither sign in nor sign up again. An `unverified` user may have taken another person's address.
 */
const CHECK_TIMES = { expiring: 8 * DAY, unfinished: 60_000, unverified: DAY }
type Check = keyof typeof CHECK_TIMES

export type State = {
  /** By `MODEL ID`. */
  rows: Record<string, Row>
  /** The ids of the rows, by `MODEL FIELD VALUE`. */
  index: Record<string, string[]>
  /** The rows that are checked later, each list in the order of its times. */
  checks: Record<Check, { model: string, id: string, time: number }[]>
  outbox: Record<string, Effect>
}
type Write = { model: string, id: string, row: Row | null }
type Action = { type: 'WRITTEN', writes: Write[] } | { type: 'CHECKED', check: Check, writes: Write[] } | { type: 'SENT', id: string }

/** The indexed fields of each model, and the error for a duplicate in those that are unique. The keys of a model without any are listed together. */
const INDEXES: Record<string, Record<string, string | null>> = {
  user: { email: 'That address already has an account.', name: 'That name is taken.' },
  session: { token: 'That token exists.', userId: null },
  account: { accountId: null, userId: null },
  verification: { identifier: null, value: null },
}

const ROW_MAX = 8192
const WRONG_NAME = 'A name has 2 to 20 Latin letters, digits or underscores, and is not “bot”.'

export const initialState: State = { rows: {}, index: {}, checks: { expiring: [], unfinished: [], unverified: [] }, outbox: {} }

export const version = 2

export function migrate(state: State) {
  state.checks.unverified ??= []
}

/** Names that differ only in their accents count as the same. */
const withoutAccents = (name: unknown) => String(name).normalize('NFD').replace(/[\u0300-\u036f]/g, '')

/** Other alphabets have letters that look the same, and loose accents could be piled up. */
const isName = (name: string) => /^(?!bot$)[a-z0-9_ßæøœðþłđ]{2,20}$/i.test(withoutAccents(name)) && !/\p{M}/u.test(name.normalize())

const entryOf = (model: string, field: string, value: unknown) => `${model} ${field} ${(field === 'name' ? withoutAccents(value) : String(value)).toLowerCase()}`
const entriesOf = (model: string, row: Row) => (model in INDEXES ? Object.keys(INDEXES[model]).map((field) => entryOf(model, field, row[field])) : [model])

function holds(row: Row, { field, operator, value }: Condition): boolean {
  const own = row[field] ?? null
  if (Array.isArray(value)) return value.includes(own) === (operator === 'in')
  if (operator === 'eq' || operator === 'ne') return (own === value) === (operator === 'eq')
  if (own === null || value === null) return false
  const result = { lt: own < value, lte: own <= value, gt: own > value, gte: own >= value }[operator]
  if (result === undefined) throw new Error(`the operator ${operator} is not supported`)
  return result
}

function select({ rows, index }: State, model: string, where: Condition[]): Row[] {
  if (where.some(({ connector }) => connector === 'OR')) throw new Error('the connector OR is not supported')
  const key = where.find(({ field, operator }) => (operator === 'eq' || operator === 'in') && (field === 'id' || field in (INDEXES[model] ?? {})))
  // Only the rare queries without an indexed field scan all rows.
  const ids = key ? [key.value].flat().flatMap((value) => (key.field === 'id' ? [String(value)] : index[entryOf(model, key.field, value)] ?? []))
    : model in INDEXES ? Object.keys(rows).filter((name) => name.startsWith(`${model} `)).map((name) => rows[name].id) : index[model] ?? []
  return [...new Set(ids)].map((id) => rows[`${model} ${id}`]).filter((row) => row && where.every((condition) => holds(row, condition)))
}

/** Methods run one at a time, so of two users who take a name together, exactly one gets it. */
function write({ state, reject }: Context<State>, model: string, row: Row): Action {
  if (JSON.stringify(row).length > ROW_MAX) return reject('That is too much text.')
  if (model === 'user' && !isName(String(row.name))) return reject(WRONG_NAME)
  for (const [field, error] of Object.entries(INDEXES[model] ?? {})) {
    if (error && state.index[entryOf(model, field, row[field])]?.some((id) => id !== row.id)) return reject(error)
  }
  return { type: 'WRITTEN', writes: [{ model, id: row.id, row }] }
}

/** Removes a row, and those that belong to a user. */
function removal(state: State, model: string, id: string): Write[] {
  const fields = model === 'user' ? Object.entries({ session: 'userId', account: 'userId', verification: 'value' }) : []
  const owned = fields.flatMap(([its, field]) => select(state, its, [{ field, operator: 'eq', value: id }]).flatMap((row) => removal(state, its, row.id)))
  return [{ model, id, row: null }, ...owned]
}

export const methods = {}

export const internal = {
  insert: write,
  /** Rejects a name that a new user could not take. */
  checkName: ({ state, reject }: Context<State>, name: string) => (!isName(name) ? reject(WRONG_NAME) : state.index[entryOf('user', 'name', name)] ? reject(INDEXES.user.name!) : null),
  /** Changes or removes the first row that matches. It rejects with the data `missing` if another call was faster. */
  change(context: Context<State>, model: string, where: Condition[], patch: Record<string, Value> | null): Action {
    const [row] = select(context.state, model, where)
    if (!row) return context.reject('There is no such row.', 'missing')
    return patch ? write(context, model, { ...row, ...patch, id: row.id }) : { type: 'WRITTEN', writes: removal(context.state, model, row.id) }
  },
  check({ state, time }: Context<State>, check: Check, model: string, id: string): Action {
    const row = state.rows[`${model} ${id}`]
    const isOver = row && {
      expiring: Date.parse(String(row.expiresAt)) <= time, unfinished: !state.index[entryOf('account', 'userId', id)], unverified: !row.emailVerified,
    }[check]
    return { type: 'CHECKED', check, writes: isOver ? removal(state, model, id) : [] }
  },
  sent: (_: Context<State>, id: string): Action => ({ type: 'SENT', id }),
}

export const views = {
  rows: ({ state, caller, reject }: ViewContext<State>, model: string, where: Condition[]) => (caller === SERVER ? select(state, model, where) : reject('Not allowed.')),
}

export const effects = (state: State) => state.outbox

export function wake({ checks }: State) {
  const [check] = (Object.keys(CHECK_TIMES) as Check[]).filter((name) => checks[name].length > 0).toSorted((a, b) => checks[a][0].time - checks[b][0].time)
  const first = check && checks[check][0]
  return first ? { time: first.time, method: 'check', args: [check, first.model, first.id] } : null
}

export function reduce(state: State, action: Action, { time, uuid }: Pick<Context<State>, 'time' | 'uuid'>) {
  if (action.type === 'SENT') return void delete state.outbox[action.id]
  const { rows, index, checks } = state
  const schedule = (check: Check, model: string, id: string) => checks[check].push({ model, id, time: time + CHECK_TIMES[check] })
  for (const { model, id, row } of action.writes) {
    const old = rows[`${model} ${id}`]
    for (const entry of old ? entriesOf(model, old) : []) {
      index[entry] = index[entry].filter((other) => other !== id)
      if (index[entry].length === 0) delete index[entry]
    }
    for (const entry of row ? entriesOf(model, row) : []) index[entry] = [...index[entry] ?? [], id]
    if (row) rows[`${model} ${id}`] = row
    else delete rows[`${model} ${id}`]
    if (!old && row?.expiresAt) schedule('expiring', model, id)
    if (!old && model === 'user') for (const check of ['unfinished', 'unverified'] as const) schedule(check, model, id)
    // One action removes the user and starts the erasure, so a crash cannot come between them.
    if (model === 'user' && !row) state.outbox[uuid()] = { run: 'operate', args: { room: accountRoom(callerOf(id)), method: 'close', args: [] }, method: 'sent' }
  }
  if (action.type === 'CHECKED') {
    const { model, id } = checks[action.check].shift()!
    if (action.check === 'expiring' && rows[`${model} ${id}`]) schedule('expiring', model, id)
  }
}
