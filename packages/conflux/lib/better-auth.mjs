// `conflux/better-auth`: a database adapter whose records are in the rooms of `authKind()`.

import { APIError } from 'better-auth'
import { createAdapterFactory } from 'better-auth/adapters'
import { answerCheckpoint } from './auth-answer.mjs'
import { Transaction, plain } from './auth-transaction.mjs'
import { asClient, clientNetwork, networkOf, turns, turnsOfClients } from './auth-turns.mjs'
import { checkNames } from './error.js'

/** @typedef {import('../types/auth-kind.js').AuthRecord} AuthRecord */
/** @typedef {import('./auth-sql.mjs').Condition} Condition */
/** @typedef {import('./auth-transaction.mjs').Site} Site */
/** @typedef {Parameters<Parameters<typeof createAdapterFactory>[0]['adapter']>[0]} Helpers */
/** @typedef {<Result>(work: (transaction: Transaction) => Promise<Result>) => Promise<Result>} Transact */

const CONFIG = {
  adapterId: 'conflux',
  adapterName: 'conflux',
  supportsDates: false,
  supportsNumericIds: false,
}

/** `updateMany` and `deleteMany` read this many records at a time. */
const PAGE = 1000

/** They change this many records at a time. */
const PARALLEL = 8

/** A browser that sends `Sec-Fetch-Mode` also sends at least one of these. */
const BROWSER_HEADERS = ['sec-fetch-site', 'sec-fetch-dest', 'origin', 'referer', 'cookie']

/** @param {string} field @param {unknown} value @returns {Condition} */
const condition = (field, value, operator = 'eq') =>
  /** @type {Condition} */ ({ field, value, operator, connector: 'AND', mode: 'sensitive' })

/** Returns whether an error means that the container lacks the kind of the accounts. @param {any} error @param {Site} site */
async function lacksAccounts(error, { operator }) {
  if (error?.operation === 'perform write') return error.reason === 'unknown_kind'
  if (error?.code !== 'invalid' || !error.operation?.startsWith('accountsSql')) return false
  return operator.sql('select 1 from auth limit 0').then(
    () => false,
    (again) => again?.code === 'invalid',
  )
}

/** Turns a rejection into an answer for the client, and explains a missing kind. @param {any} error @param {Site} site @returns {Promise<never>} */
async function explain(error, site) {
  const { kind } = site
  if (await lacksAccounts(error, site)) {
    throw new Error(
      `the container has no accounts in a kind "${kind}": add \`${kind}: authKind()\` from conflux/better-auth/kind to its \`rooms\`, or pass the option \`kind\``,
    )
  }
  if (error?.code !== 'rejected' || error.operation !== 'perform write') throw error
  throw new APIError(error.data === 'changed' ? 'CONFLICT' : 'BAD_REQUEST', {
    message: error.message,
    code: error.data?.taken ? 'ALREADY_EXISTS' : 'NOT_WRITTEN',
  })
}

/** Reads a model from the schema, under the names that are stored. @param {Helpers} helpers @param {string} model its stored name, which may be the key of another model */
function modelOf({ schema }, model) {
  const key = Object.keys(schema).find((each) => schema[each].modelName === model) ?? model
  const nameOf = (/** @type {string} */ field, of = key) => schema[of].fields[field]?.fieldName ?? field
  const fields = Object.keys(schema[key].fields).filter((field) => field !== 'id')
  const indexes = (schema[key].indexes ?? []).filter(({ unique }) => unique).map((index) => index.fields)
  const unique = [
    ...fields.filter((field) => schema[key].fields[field].unique).map((field) => [field]),
    ...indexes,
  ].map((list) => list.map((field) => nameOf(field)))
  return {
    nameOf,
    /** As in SQL, a field without a value is `null`. */
    blank: Object.fromEntries(fields.map((field) => [nameOf(field), null])),
    constraints: {
      unique,
      ...((key === 'session' || key === 'verification') && { expiresBy: nameOf('expiresAt') }),
    },
    spare: Number(key === 'user'),
    referrers: Object.entries(schema).flatMap(([other, table]) =>
      Object.entries(table.fields).flatMap(([field, { references }]) =>
        references && references.model === (Object.hasOwn(schema, references.model) ? key : model)
          ? [
              {
                model: table.modelName,
                field: nameOf(field, other),
                target: nameOf(references.field),
                onDelete: references.onDelete ?? 'cascade',
              },
            ]
          : [],
      ),
    ),
  }
}

/** @param {Helpers} helpers @param {Transact} transact @returns {import('better-auth/adapters').CustomAdapter} */
function operations(helpers, transact) {
  const inTurn = turns()

  /** @param {string} model @param {AuthRecord | undefined} record @param {string[]} [select] @returns {any} */
  function shown(model, record, select) {
    if (!record) return null
    const { blank, nameOf } = modelOf(helpers, model)
    const wanted = select?.length ? select.map((field) => nameOf(field)) : null
    return Object.fromEntries(
      Object.entries({ ...blank, ...record }).filter(([field]) => wanted?.includes(field) ?? true),
    )
  }

  /**
   * Changes or removes the first record that matches. Returns the changed record, or the removed one.
   *
   * @param {Transaction} transaction @param {string} model @param {Condition[]} where @param {object | null} update
   * @param {{ increments?: Record<string, number>, mayBeGone?: boolean }} [options]
   */
  async function change(transaction, model, where, update, { increments = {}, mayBeGone = false } = {}) {
    const [before] = await transaction.find({ model, where, limit: 1 })
    if (!before) return null
    const { constraints, spare, referrers } = modelOf(helpers, model)
    const sums = Object.entries(increments).map(([field, step]) => [field, Number(before[field] ?? 0) + step])
    const patch = update && plain({ ...update, ...Object.fromEntries(sums) })
    if (patch && (patch.id ?? before.id) !== before.id)
      throw new Error(`conflux/better-auth cannot change the id of the ${model} ${before.id}`)
    for (const referrer of patch ? [] : referrers.filter(({ target }) => target in before)) {
      const referring = [
        condition(referrer.field, before[referrer.target]),
        ...(referrer.model === model ? [condition('id', before.id, 'ne')] : []),
      ]
      if (referrer.onDelete === 'cascade' || referrer.onDelete === 'set null') {
        await changeAll(
          (work) => work(transaction),
          referrer.model,
          referring,
          referrer.onDelete === 'cascade' ? null : { [referrer.field]: null },
        )
      } else if ((await transaction.count({ model: referrer.model, where: referring })) > 0) {
        throw new Error(`the ${model} ${before.id} cannot be removed while a ${referrer.model} refers to it`)
      }
    }
    const expected = Object.fromEntries(
      [...where.map(({ field }) => field), ...Object.keys(increments)].map((field) => [
        field,
        before[field] ?? null,
      ]),
    )
    const after = patch && { ...before, ...patch }
    transaction.write({ model, id: before.id, expected, patch, mayBeGone, ...constraints }, after, spare)
    return shown(model, after ?? before)
  }

  /** Changes or removes all records that match, and counts them. @param {Transact} each @param {string} model @param {Condition[]} where @param {object | null} update */
  async function changeAll(each, model, where, update) {
    let count = 0
    let last = ''
    for (;;) {
      const query = {
        model,
        where: [...where, condition('id', last, 'gt')],
        sortBy: { field: 'id', direction: 'asc' },
        limit: PAGE,
      }
      const records = await each((transaction) => transaction.find(query))
      for (let start = 0; start < records.length; start += PARALLEL) {
        const changes = records
          .slice(start, start + PARALLEL)
          .map(({ id }) =>
            each((transaction) =>
              change(transaction, model, [...where, condition('id', id)], update, { mayBeGone: !update }),
            ),
          )
        count += (await Promise.all(changes)).filter(Boolean).length
      }
      if (records.length < PAGE) return count
      last = records[PAGE - 1].id
    }
  }

  let isPruning = false

  /**
   * better-auth removes the expired counts of its rate limits during the request of whichever user comes next. A stranger can create any
   * number of counts, so they are removed in the background.
   *
   * @param {string} model @param {Condition[]} where
   */
  function pruneInBackground(model, where) {
    if (isPruning) return
    isPruning = true
    clientNetwork
      .run('pruning', () => changeAll(transact, model, where, null))
      .catch((error) => {
        const hasNodeClosed = error?.code === 'closed' || error?.code === 'not_possible'
        if (!hasNodeClosed) console.error('conflux: cannot remove old rate limits:', error)
      })
      .finally(() => {
        isPruning = false
      })
  }

  /** @param {string} model @param {Condition[]} where */
  function isPruningOfRateLimits(model, where) {
    if (model !== helpers.schema.rateLimit?.modelName || where.length !== 1) return false
    return where[0].operator === 'lt' && where[0].field === modelOf(helpers, model).nameOf('lastRequest')
  }

  return {
    create: ({ model, data }) =>
      transact(async (transaction) => {
        const { blank, constraints, spare } = modelOf(helpers, model)
        // With `generateId: false`, the database chooses the id.
        const record = /** @type {AuthRecord} */ (
          plain({ ...blank, ...data, id: data.id ?? crypto.randomUUID() })
        )
        transaction.write(
          { model, id: record.id, expected: null, patch: record, ...constraints },
          record,
          spare,
        )
        return shown(model, record)
      }),
    findOne: ({ model, where, select }) =>
      transact(async (transaction) =>
        shown(model, (await transaction.find({ model, where, limit: 1 }))[0], select),
      ),
    findMany: ({ model, where, select, sortBy, limit, offset }) =>
      transact(async (transaction) => {
        const order = {
          field: modelOf(helpers, model).nameOf(sortBy?.field ?? 'createdAt'),
          direction: sortBy?.direction ?? 'asc',
        }
        return (await transaction.find({ model, where, sortBy: order, limit, offset })).map((record) =>
          shown(model, record, select),
        )
      }),
    count: ({ model, where }) => transact((transaction) => transaction.count({ model, where })),
    update: ({ model, where, update }) =>
      transact((transaction) => change(transaction, model, where, Object(update))),
    // Increments of one counter would keep making each other run again.
    incrementOne: ({ model, where, increment, set = {} }) =>
      inTurn(
        JSON.stringify([
          model,
          where.filter(({ operator, value }) => operator === 'eq' && typeof value === 'string'),
        ]),
        () => transact((transaction) => change(transaction, model, where, set, { increments: increment })),
      ),
    consumeOne: ({ model, where }) => transact((transaction) => change(transaction, model, where, null)),
    updateMany: ({ model, where = [], update }) => changeAll(transact, model, where, update),
    deleteMany: async ({ model, where = [] }) => {
      if (!isPruningOfRateLimits(model, where)) return changeAll(transact, model, where, null)
      pruneInBackground(model, where)
      return 0
    },
    delete: async ({ model, where }) =>
      void (where?.length && (await changeAll(transact, model, where, null))),
  }
}

/** @type {typeof import('../types/better-auth.mjs').confluxAdapter} */
export function confluxAdapter(operator, options = {}) {
  if (typeof operator?.sql !== 'function')
    throw new TypeError('confluxAdapter takes `asOperator` from the context of a request; see `authServer`')
  checkNames('confluxAdapter', options, ['kind'])
  const site = { operator, kind: options.kind ?? 'auth' }
  const inTurn = turns()
  /** @type {Transact} */
  const transact = (work) => Transaction.run(site, work).catch((error) => explain(error, site))

  return (authOptions) => {
    /** Returns the adapter that better-auth uses within a transaction. @param {Transaction} transaction */
    function adapterOf(transaction) {
      /** @type {Transact} */
      const join = (work) =>
        transaction.isOver ? transact(work) : inTurn(transaction, () => work(transaction))
      return createAdapterFactory({ config: CONFIG, adapter: (helpers) => operations(helpers, join) })(
        authOptions,
      )
    }

    /** @template Result @param {(adapter: ReturnType<typeof adapterOf>) => Promise<Result>} callback */
    async function runTransaction(callback) {
      const restoreAnswer = answerCheckpoint()
      let hasUncommittedAnswer = false
      try {
        return await transact(async (attempt) => {
          if (hasUncommittedAnswer) restoreAnswer()
          hasUncommittedAnswer = false
          const result = await callback(adapterOf(attempt))
          hasUncommittedAnswer = true
          return result
        })
      } catch (error) {
        // If the callback itself has thrown, better-auth has chosen the headers of the error, such as those of a redirect.
        if (hasUncommittedAnswer) restoreAnswer()
        throw error
      }
    }

    const config = { ...CONFIG, transaction: runTransaction }
    return createAdapterFactory({ config, adapter: (helpers) => operations(helpers, transact) })(authOptions)
  }
}

/**
 * Makes clients take turns in hashing passwords. The hashes run in Node's pool of threads, which also signs the tokens, so they always
 * leave one thread free.
 *
 * @param {Record<'hash' | 'verify', (input: unknown) => Promise<unknown>>} password
 */
function takeTurnsInHashing(password) {
  const inTurnOfClient = turnsOfClients(1)
  const inTurnOfThreads = turns(Math.max(1, (Number(process.env.UV_THREADPOOL_SIZE) || 4) - 1))
  for (const name of /** @type {const} */ (['hash', 'verify'])) {
    const run = password[name]
    password[name] = (input) => inTurnOfClient(() => inTurnOfThreads(null, () => run.call(password, input)))
  }
}

/**
 * Lifts better-auth's limit for `/token`, unless the application has a rule for that path. Pages ask it to check their user, and the limit
 * counts all requests of an address until there is a pause of 10 s. The path offers nothing to guess, and the node's own limits still hold.
 *
 * @param {{ customRules?: Record<string, unknown> }} rateLimit
 */
function exemptTokens(rateLimit) {
  const rules = rateLimit.customRules ?? {}
  // The first rule that matches counts.
  rateLimit.customRules = { ...rules, '/token': rules['/token'] ?? false }
}

/** @type {typeof import('../types/better-auth.mjs').authServer} */
export function authServer(create, options = {}) {
  checkNames('authServer', options, ['kind'])
  /** `asOperator` is the same object in all requests to a node. */
  const instances = new WeakMap()

  /** @param {Parameters<typeof create>[1]} operator @returns {ReturnType<typeof create>} */
  function of(operator) {
    if (!instances.has(operator)) {
      const auth = /** @type {any} */ (create(confluxAdapter(operator, options), operator))
      // Each request reports a failed start itself.
      auth.$context
        ?.then((/** @type {any} */ context) => {
          takeTurnsInHashing(context.password)
          exemptTokens(context.rateLimit)
        })
        .catch(() => {})
      instances.set(operator, auth)
    }
    return instances.get(operator)
  }

  return {
    of,
    fetch(request, { asOperator, address }) {
      // The client could put any address into `x-forwarded-for`.
      const headers = new Headers(request.headers)
      headers.set('x-forwarded-for', address)
      // Node's `fetch` sends this header, so better-auth would take a script for a browser, and demand its origin.
      if (BROWSER_HEADERS.every((name) => !headers.has(name))) headers.delete('sec-fetch-mode')
      const auth = of(asOperator)
      return asClient(networkOf(address), () => auth.handler(new Request(request, { headers })))
    },
  }
}
