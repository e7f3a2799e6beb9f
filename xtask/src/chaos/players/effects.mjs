// Plays the container of the guide to effects. It has no view, so an operator signs up. The outbox grows while the receiver holds its answers.
import { forEach, operate, range } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { receive } from './receiver.mjs'
import { expectEqual } from './report.mjs'

const signUps = new Outcomes()
let number = 0

const receiver = await receive(({ to }) => (to.startsWith('bounce') ? 422 : 200))
receiver.hold()

export const method = 'signUp'

/** @param {any} state */
export const sizeOf = ({ outbox }) => Object.keys(outbox).length

/** @param {number} count */
export const grow = (count) =>
  forEach(range(count), () => {
    const address = `${(number += 1) % 10 === 0 ? 'bounce' : 'user'}${number}@example.com`
    return signUps.add(address, operate('signUp', [address]))
  })

/** Each address is in one place, so its outcome is recorded once. @param {any} state */
export function check({ outbox, welcomed, failed }) {
  signUps.check([...Object.values(outbox).map(({ args }) => args.to), ...welcomed, ...failed])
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
