// What a deploy prints, and the error that ends it.

/** An error whose message is complete without a stack. */
export class Refusal extends Error {}

/** @param {string} message @returns {never} */
export function refuse(message) {
  throw new Refusal(message)
}

/** Escapes control characters, because a machine's output may quote users. JSON keeps its value. @param {string} text */
export const printable = (text) =>
  text.replaceAll(/[^\P{Cc}\n\t]/gu, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`)

/** @param {string} text */
export const say = (text) => console.log(printable(text))

/** @param {string} text */
export const indented = (text) => text.trimEnd().replaceAll(/^/gm, '    ')

/** Long work is first mentioned after this time, and then at growing intervals. */
const REMINDER_MS = 2000
const REMINDER_MS_MAX = 20_000

/** Announces some work, and shows that it continues if it is long. @template T @param {string} title @param {() => Promise<T>} work */
export function step(title, work) {
  say(title)
  return reminding(title, work)
}

/** Shows on standard error that some work continues, if it is long. @template T @param {string} title @param {() => Promise<T>} work */
export async function reminding(title, work) {
  const begun = performance.now()
  let reminder = setTimeout(remind, REMINDER_MS)
  function remind() {
    const elapsedMs = performance.now() - begun
    console.error(printable(`${title}: still at work after ${Math.round(elapsedMs / 1000)} s`))
    reminder = setTimeout(remind, Math.min(3 * elapsedMs, REMINDER_MS_MAX))
  }
  try {
    return await work()
  } finally {
    clearTimeout(reminder)
  }
}
