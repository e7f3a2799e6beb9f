// Plays the container of the guide to effects. It has no view, so an operator signs up. The open effects grow while the receiver holds its answers.
import { forEach, operate, range } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { receive } from './receiver.mjs'
import { expectEqual } from './report.mjs'

const signUps = new Outcomes()
let number = 0

const receiver = await receive(({ to }) => (to.startsWith('bounce') ? 422 : 200))
receiver.hold()

export const method = 'signUp'

/** Returns the open effects. The guide of a release keeps them in an outbox. @param {any} state @returns {any[]} */
const openEffects = (state) => Object.values(state.outbox ?? state.$conflux?.effects ?? {})

/** @param {any} state */
export const sizeOf = (state) => openEffects(state).length

/** @param {number} count */
export const grow = (count) =>
  forEach(range(count), () => {
    const address = `${(number += 1) % 10 === 0 ? 'bounce' : 'user'}${number}@example.com`
    return signUps.add(address, operate('signUp', [address]))
  })

/** Each address is in one place, so its outcome is recorded once. @param {any} state */
export function check(state) {
  const { welcomed, failed } = state
  signUps.check([...openEffects(state).map(({ args }) => args.to), ...welcomed, ...failed])
  const answers = new Map([...receiver.effects.values()].map(({ data, status }) => [data.to, status]))
  for (const address of welcomed)
    expectEqual(`the receiver's answer for the welcomed ${address}`, answers.get(address), 200)
  for (const address of failed)
    expectEqual(`the receiver's answer for the failed ${address}`, answers.get(address), 422)
}

export const drain = receiver.release

/** @param {any} state */
export function drained(state) {
  check(state)
  receiver.hold()
}
