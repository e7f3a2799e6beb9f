// The transactions of `conflux/better-auth`. A transaction reads by SQL, and keeps its writes until a call checks their conditions and commits them.

import { setTimeout as sleep } from 'node:timers/promises'
import { statementOf } from './auth-sql.mjs'

/** @typedef {import('../types/auth-kind.js').AuthRecord} AuthRecord */
/** @typedef {import('../types/auth-kind.js').AuthWrite} Write */
/** @typedef {{ operator: import('../types/better-auth.mjs').Operator, kind: string }} Site */

/** A call reaches 16 rooms. It runs in one of them. */
const ROOMS_MAX = 15

/** A transaction runs again after a conflict, and a read waits for tables that are being built, for this long. */
const PATIENCE_MS = 10_000

/** Turns dates into text, and replaces lone surrogates, which a call refuses. @type {<Value>(value: Value) => Value} */
export const plain = (value) =>
  JSON.parse(JSON.stringify(value, (_, each) => (typeof each === 'string' ? each.toWellFormed() : each)))

/** @template Result @param {() => Promise<Result>} attempt @param {(error: any) => boolean} isTemporary @param {number} pauseMs */
async function patiently(attempt, isTemporary, pauseMs) {
  for (const end = performance.now() + PATIENCE_MS; ; await sleep(Math.random() * 2 * pauseMs)) {
    try {
      return await attempt()
    } catch (error) {
      if (!isTemporary(error) || performance.now() > end) throw error
    }
  }
}

export class Transaction {
  #site
  /** The writes, each with the record that results, and the number of rooms that `onWrite` may add. @type {Map<string, { write: Write, record: AuthRecord | null, spare: number }>} */
  #written = new Map()
  /** Whether the commit has begun. Work that the transaction has not awaited may outlive it. */
  isOver = false

  /** @param {Site} site */
  constructor(site) {
    this.#site = site
  }

  /**
   * Runs `work` and commits its writes. It runs again if a record has changed in between. It also runs once more if a unique value is
   * taken, so that better-auth can find the other record, and answer as it does for any duplicate.
   *
   * @template Result @param {Site} site @param {(transaction: Transaction) => Promise<Result>} work
   */
  static run(site, work) {
    let [steps, duplicates] = [0, 0]
    return patiently(
      async () => {
        const transaction = new Transaction(site)
        const result = await work(transaction).finally(() => {
          transaction.isOver = true
        })
        for (const writes of transaction.#steps()) {
          await site.operator.room(site.kind).perform('write', [writes])
          steps += 1
        }
        return result
      },
      (error) => steps === 0 && (error?.data === 'changed' || (error?.data?.taken && duplicates++ === 0)),
      10,
    )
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
  #select(columns, { model, where, sortBy, limit, offset }) {
    const own = [...this.#written.values()].filter(({ write }) => write.model === model)
    const statement = statementOf(
      columns,
      plain({ model, where, sortBy, limit, offset }),
      Object.fromEntries(own.map(({ write, record }) => [write.id, record])),
    )
    return patiently(
      () => this.#site.operator.sql(...statement),
      (error) => error?.code === 'unavailable',
      200,
    )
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
