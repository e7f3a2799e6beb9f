// The transactions of `conflux/better-auth`. A transaction reads by SQL, and keeps its writes until a call checks their conditions and commits them.

import { setTimeout as sleep } from 'node:timers/promises'
import { statementOf } from './auth-sql.mjs'
import { giveWay, turns, turnsOfClients } from './auth-turns.mjs'
import { ACCOUNTS_LANE } from './server-context.js'

/** @typedef {import('../types/auth-kind.js').AuthRecord} AuthRecord */
/** @typedef {import('../types/auth-kind.js').AuthWrite} Write */
/** @typedef {{ operator: import('../types/better-auth.mjs').Operator, kind: string }} Site */

/** A call reaches 16 rooms. It runs in one of them. */
const ROOMS_MAX = 15

/** A transaction runs again after a conflict, and a read waits for tables that are being built, for this long. */
const PATIENCE_MS = 10_000

/** A transaction gets at least this many attempts. In a crowd or on a busy machine, the first alone can use up the time. */
const ATTEMPTS_MIN = 5

/** Turns dates into text, and replaces lone surrogates, which a call refuses. @type {<Value>(value: Value) => Value} */
export const plain = (value) =>
  JSON.parse(JSON.stringify(value, (_, each) => (typeof each === 'string' ? each.toWellFormed() : each)))

/** @param {number} meanMs */
const pause = (meanMs) => sleep(Math.random() * 2 * meanMs)

/** The queues of the records whose transactions have conflicted. */
const inTurnOfRecord = turns()

/** Runs work once it has the turn of each record. All callers take turns in sorted order, so they cannot wait for each other. @template Result @param {string[]} records @param {() => Promise<Result>} work @returns {Promise<Result>} */
function inTurnOfAll(records, work) {
  const [first, ...others] = records.toSorted()
  return first === undefined ? work() : inTurnOfRecord(first, () => inTurnOfAll(others, work))
}

/** The node runs two reads at a time. A client with many requests thus delays another client's read by only a few. */
const inTurnOfClient = turnsOfClients(4)

export class Transaction {
  #site
  /** The writes, each with the record that results, and the number of rooms that `onWrite` may add. @type {Map<string, { write: Write, record: AuthRecord | null, spare: number }>} */
  #written = new Map()
  /** Whether the commit has begun. Work that the transaction has not awaited may outlive it. */
  isOver = false
  #hasCommittedStep = false

  /** @param {Site} site */
  constructor(site) {
    this.#site = site
  }

  /**
   * Runs `work` and commits its writes. It runs again if a record has changed in between. It also runs once more if a unique value is
   * taken, so that better-auth can find the other record, and answer as it does for any duplicate.
   *
   * @template Result @param {Site} site @param {(transaction: Transaction) => Promise<Result>} work @returns {Promise<Result>}
   */
  static async run(site, work) {
    /** @type {string[]} */
    let contested = []
    let duplicates = 0
    let attempts = 0
    // The time in the queue does not count, because it grows with the number of transactions that succeed.
    for (let spentMs = 0; ; await pause(10)) {
      const transaction = new Transaction(site)
      try {
        return await inTurnOfAll(contested, () => {
          const begun = performance.now()
          return transaction.#attempt(work).finally(() => {
            spentMs += performance.now() - begun
          })
        })
      } catch (/** @type {any} */ error) {
        const isConflict = error?.data === 'changed' || (error?.data?.taken && duplicates++ === 0)
        attempts += 1
        const isExhausted = attempts >= ATTEMPTS_MIN && spentMs > PATIENCE_MS
        if (!isConflict || transaction.#hasCommittedStep || isExhausted) throw error
        // Transactions that change the same record would keep making each other run again, so they now take turns.
        contested = [...transaction.#written].filter(([, { write }]) => write.expected).map(([name]) => name)
      }
    }
  }

  /** @template Result @param {(transaction: Transaction) => Promise<Result>} work */
  async #attempt(work) {
    const result = await work(this).finally(() => {
      this.isOver = true
    })
    for (const writes of this.#steps()) {
      await giveWay()
      await this.#site.operator.room(this.#site.kind).perform('write', [writes])
      this.#hasCommittedStep = true
    }
    return result
  }

  /** Divides the writes into as few calls as the limit on rooms allows. */
  #steps() {
    /** @type {Write[][]} */
    const steps = []
    let rooms = Infinity
    for (const { write, spare } of this.#written.values()) {
      // A change may release one claim and take another.
      const needed =
        1 +
        spare +
        (write.unique ?? []).reduce(
          (sum, fields) =>
            sum +
            (write.expected && write.patch && fields.some((field) => field in Object(write.patch)) ? 2 : 1),
          0,
        )
      if (rooms + needed > ROOMS_MAX) [rooms, steps[steps.length]] = [0, []]
      rooms += needed
      steps[steps.length - 1].push(write)
    }
    return steps
  }

  /** @param {string} columns @param {import('./auth-sql.mjs').Query} query */
  async #select(columns, { model, where, sortBy, limit, offset }) {
    const own = [...this.#written.values()].filter(({ write }) => write.model === model)
    const statement = statementOf(
      columns,
      plain({ model, where, sortBy, limit, offset }),
      Object.fromEntries(own.map(({ write, record }) => [write.id, record])),
    )
    /** @type {(sql: string, params: Record<string, unknown>, lane: symbol) => Promise<any[]>} */
    const sql = this.#site.operator.sql.bind(this.#site.operator)
    for (const end = performance.now() + PATIENCE_MS; ; await pause(200)) {
      try {
        return await inTurnOfClient(async () => {
          await giveWay()
          return sql(...statement, ACCOUNTS_LANE)
        })
      } catch (/** @type {any} */ error) {
        if (error?.code !== 'unavailable' || performance.now() > end) throw error
      }
    }
  }

  /** @param {import('./auth-sql.mjs').Query} query @returns {Promise<AuthRecord[]>} */
  async find(query) {
    return (await this.#select('record', query)).map(({ record }) => JSON.parse(record))
  }

  /** @param {import('./auth-sql.mjs').Query} query @returns {Promise<number>} */
  async count(query) {
    return (await this.#select('count(*) as count', query))[0].count
  }

  /** Adds a write to those of the same record. @param {Write} write @param {AuthRecord | null} record the result @param {number} spare */
  write(write, record, spare) {
    const name = JSON.stringify([write.model, write.id])
    const earlier = this.#written.get(name)?.write
    if (earlier?.patch && !write.expected) throw new Error(`another ${write.model} has the id ${write.id}`)
    if (earlier && !earlier.expected && !write.patch) return void this.#written.delete(name)
    // The values that an earlier write has set are not in the room yet.
    const read = Object.entries(write.expected ?? {}).filter(
      ([field]) => !Object.hasOwn(earlier?.patch ?? {}, field),
    )
    const expected = earlier
      ? earlier.expected && { ...Object.fromEntries(read), ...earlier.expected }
      : write.expected
    this.#written.set(name, {
      write: { ...write, expected, patch: write.patch && { ...earlier?.patch, ...write.patch } },
      record,
      spare,
    })
  }
}
