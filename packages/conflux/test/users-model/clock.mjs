// A fake clock for one device and the world around it. The device's timers stop while it sleeps, and `Date.now` does not.
import { setImmediate as settle } from 'node:timers/promises'

const set = (functions) =>
  ([globalThis.setTimeout, globalThis.clearTimeout, Date.now, Math.random] = functions)

/** Returns a function that draws numbers from 0 to 1. */
export function seededRandom(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b9) | 1
  return () => {
    state ^= state << 13
    state ^= state >>> 17
    state ^= state << 5
    return (state >>> 0) / 2 ** 32
  }
}

export class Clock {
  now = 1_700_000_000_000
  /** The time at which the device wakes, or last woke. */
  wakeAt = 0
  /** Ordered by time, and then by creation. */
  #events = []

  /** Runs a function in the world, which never sleeps. */
  at(time, run, isTimer = false) {
    const event = { time, run, isTimer }
    this.#events.splice(this.#events.findLastIndex((other) => other.time <= time) + 1, 0, event)
    return event
  }

  /** Runs a function on the device, as soon as it is awake. */
  deliver(time, run) {
    this.at(time, () => (this.now < this.wakeAt ? this.deliver(this.wakeAt, run) : run()))
  }

  sleep(ms) {
    this.wakeAt = this.now + ms
    for (const event of this.#events) if (event.isTimer) event.time += ms
    this.#events.sort((one, other) => one.time - other.time)
  }

  /** Advances the time, and calls `check` after each event and its microtasks. */
  async pass(ms, check) {
    const end = this.now + ms
    for (;;) {
      await settle()
      check()
      if (!(this.#events[0]?.time <= end)) break
      const { time, run } = this.#events.shift()
      this.now = time
      run()
    }
    this.now = end
  }

  /** Replaces the global timers, time and randomness until the returned function is called. */
  install(random) {
    const originals = [globalThis.setTimeout, globalThis.clearTimeout, Date.now, Math.random]
    const clear = (event) => {
      if (event !== undefined) event.isCleared = true
      this.#events = this.#events.filter((other) => other !== event)
    }
    set([(run, ms) => this.at(this.now + Math.ceil(ms), run, true), clear, () => this.now, random])
    return () => set(originals)
  }
}
