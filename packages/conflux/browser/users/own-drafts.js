// Keeps each user's drafts from the next user of the page.
import { Drafts, lastOwner } from './drafts.js'

export class OwnDrafts {
  /** The drafts that are typed while the user is unknown. */
  #unowned = new Drafts(null)
  /** @type {Map<string, Drafts>} */
  #byCaller = new Map()
  /** @type {string | null} */
  #shown = null

  /** The last user that the page has shown, or else the one whose drafts an earlier page has left. */
  get lastCaller() {
    return this.#shown ?? lastOwner()
  }

  /** @param {string | null} caller */
  of(caller) {
    if (caller === null) return this.#unowned
    const drafts = this.#byCaller.get(caller) ?? new Drafts(caller)
    this.#byCaller.set(caller, drafts)
    return drafts
  }

  /** Gives a user the drafts that have no owner, unless an earlier user may have typed them. @param {string | null} caller @param {boolean} hasLostUser */
  follow(caller, hasLostUser) {
    if (caller === null) return
    if (!hasLostUser) this.#unowned.handTo(this.of(caller))
    this.#unowned = new Drafts(null)
    this.#shown = caller
    this.of(caller).markOwner()
  }

  /** @param {string | null} caller */
  forget(caller) {
    this.of(caller).forget()
    if (caller === null) this.#unowned = new Drafts(null)
    else this.#byCaller.delete(caller)
  }
}
