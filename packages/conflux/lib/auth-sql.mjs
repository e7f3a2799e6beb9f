// Translates a query of better-auth into SQL for the table `auth`, which has a row for each field of each record.

/** @typedef {import('better-auth/adapters').CleanedWhere} Condition */
/** @typedef {{ model: string, where?: Condition[], sortBy?: { field: string, direction: string }, limit?: number, offset?: number }} Query */

/**
 * Finds the candidates by the index of one field, and adds the records that the transaction has written. Of the fields in `:probes`, it
 * takes the one with the fewest matches, because a provider's name matches most accounts, for example.
 */
const CANDIDATES = `
  best as materialized (
    select key, value as list from json_each(:probes) probe
    order by (select count(*) from (select 1 from auth where model = :model and field = probe.key and value in (select value from json_each(probe.value)) limit 100))
    limit 1
  ),
  found as (select auth.id from best cross join auth where model = :model and field = best.key and auth.value in (select value from json_each(best.list)))`
const ALL = "found as (select id from auth where model = :model and field = 'id')"
const RECORDS = `
  records as (
    select id, (select json_group_object(field, json(value)) from auth where model = :model and id = found.id) as record
    from found where id not in (select key from json_each(:written))
    union all select key, value from json_each(:written) where value is not null
  )`

/** @type {Record<string, (field: string, value: string) => string>} */
const OPERATORS = {
  eq: (field, value) => `${field} is ${value}`,
  ne: (field, value) => `${field} is not null and ${field} is not ${value}`,
  lt: (field, value) => `${field} < ${value}`,
  lte: (field, value) => `${field} <= ${value}`,
  gt: (field, value) => `${field} > ${value}`,
  gte: (field, value) => `${field} >= ${value}`,
  in: (field, value) => `${field} in (select value from json_each(${value}))`,
  not_in: (field, value) => `${field} not in (select value from json_each(${value}))`,
  contains: (field, value) => `instr(${field}, ${value}) > 0`,
  starts_with: (field, value) => `instr(${field}, ${value}) = 1`,
  ends_with: (field, value) => `substr(${field}, length(${field}) - length(${value}) + 1) = ${value}`,
}

/** Returns the JSON texts that a condition looks for, if the index can find them. A number has several texts. @param {Condition} condition */
function probeOf({ operator, value, connector, mode }) {
  const values = operator === 'eq' ? [value] : operator === 'in' ? /** @type {unknown[]} */ (value) : [null]
  const isIndexed =
    connector !== 'OR' &&
    mode !== 'insensitive' &&
    values.every((each) => ['string', 'boolean'].includes(typeof each))
  return isIndexed ? values.map((each) => JSON.stringify(each)) : null
}

/**
 * Returns a statement and its parameters. Its `columns` may use `record`, which is the JSON of a record.
 *
 * @param {string} columns @param {Query} query @param {Record<string, unknown>} written the records of the transaction, or `null` for a removed one
 * @returns {[string, Record<string, unknown>]}
 */
export function statementOf(columns, { model, where = [], sortBy, limit = -1, offset = 0 }, written) {
  /** @type {Record<string, unknown>} */
  const params = { model, written, limit, offset }
  function bind(/** @type {unknown} */ value) {
    const name = `p${Object.keys(params).length}`
    params[name] = value ?? null
    return `:${name}`
  }
  const fieldOf = (/** @type {string} */ name) =>
    name === 'id' ? 'id' : `(record ->> ${bind(`$.${JSON.stringify(name)}`)})`

  function test(/** @type {Condition} */ { field, operator, value, mode }) {
    if (!Object.hasOwn(OPERATORS, operator))
      throw new Error(`conflux/better-auth does not support the operator "${operator}"`)
    const ignoresCase = mode === 'insensitive' && [value].flat().every((each) => typeof each === 'string')
    const [left, right] = [fieldOf(field), bind(operator === 'not_in' ? [value].flat() : value)].map((side) =>
      ignoresCase ? `lower(${side})` : side,
    )
    return `(${OPERATORS[operator](left, right)})`
  }
  const all = where.filter(({ connector }) => connector !== 'OR').map(test)
  const any = where.filter(({ connector }) => connector === 'OR').map(test)

  const probes = where.map((condition) => [condition.field, probeOf(condition)]).filter(([, probe]) => probe)
  if (probes.length > 0) params.probes = Object.fromEntries(probes)
  const order = sortBy
    ? `order by ${fieldOf(sortBy.field)} ${sortBy.direction === 'desc' ? 'desc' : 'asc'}, id`
    : ''
  const conditions = [...all, `(${any.join(' or ') || 'true'})`].join(' and ')
  return [
    `with ${probes.length > 0 ? CANDIDATES : ALL}, ${RECORDS} select ${columns} from records where ${conditions} ${order} limit :limit offset :offset`,
    params,
  ]
}
