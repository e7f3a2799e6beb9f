// Decides when this tab may be the first to send a call of an outbox. The option `user` names the call's owner, but may lag behind a sign-out,
// so the call also needs a ticket of the check of the token's user.
import { isUnsent } from './record.js'

/** @typedef {import('./record.js').OutboxRecord} OutboxRecord */
/** @typedef {import('./record.js').StoredCall} StoredCall */

/** Another tab gets this long to check the user of its own call. After that, it has probably been closed. */
const OTHER_TAB_MS = 15_000

export class Tickets {
  #check
  /** The ticket of each unsent call, by its tag. It is `Infinity` if the check has named another user. @type {Map<string, number>} */
  #tickets = new Map()
  /** The time at which this tab has first seen each unsent call. @type {Map<string, number>} */
  #seenAt = new Map()

  /** @param {import('../users/user-check.js').UserCheck} check */
  constructor(check) {
    this.#check = check
  }

  /** Records the ticket of a call of this tab. @param {string} tag @param {number} ticket */
  set(tag, ticket) {
    this.#tickets.set(tag, ticket)
  }

  /** Makes the next update of the record fail a call. @param {string} tag */
  refuse(tag) {
    this.set(tag, Infinity)
  }

  /** @param {StoredCall} call @param {boolean} isOld whether it was stored before this socket's `hello`, which is a check, too */
  hasPassed({ tag }, isOld) {
    const ticket = this.#tickets.get(tag)
    return ticket === undefined ? isOld : this.#check.hasPassed(ticket)
  }

  /** Returns whether a call waits for a check that another tab has started. @param {StoredCall} call */
  isHeldElsewhere(call) {
    return call.isHeld === true && isUnsent(call) && !this.#tickets.has(call.tag)
  }

  /** Takes the tickets for other tabs' calls. Returns whether one has passed at once. @param {StoredCall[]} calls */
  takeFor(calls) {
    const due = calls.filter((call) => !this.#tickets.has(call.tag) && !this.#isCheckedElsewhere(call))
    if (due.length === 0) return false
    const ticket = this.#check.ticket()
    for (const { tag } of due) this.set(tag, ticket)
    return this.#check.hasPassed(ticket)
  }

  /** Fails the refused calls, unless another tab has sent them. @param {OutboxRecord} record */
  failRefused(record) {
    for (const call of record.calls)
      if (isUnsent(call) && this.#tickets.get(call.tag) === Infinity)
        call.answer = { outcome: 'never_proposed' }
  }

  /** Notes the new calls of an outbox, and forgets those that need no ticket any more. @param {import('./outbox.js').Outbox} outbox */
  follow({ record, unstored }) {
    const tags = new Set([...(record?.calls.filter(isUnsent) ?? []), ...unstored].map(({ tag }) => tag))
    for (const map of [this.#tickets, this.#seenAt])
      for (const tag of map.keys()) if (!tags.has(tag)) map.delete(tag)
    for (const tag of tags) if (!this.#seenAt.has(tag)) this.#seenAt.set(tag, Date.now())
  }

  /** This tab's token function may have kept the previous user's token, so the call's own tab decides. @param {StoredCall} call */
  #isCheckedElsewhere({ tag, isHeld }) {
    if (!isHeld) return false
    const now = Date.now()
    const seenAt = this.#seenAt.get(tag) ?? now
    // The device's clock may have been set back.
    return Math.abs(now - seenAt) < OTHER_TAB_MS
  }
}
