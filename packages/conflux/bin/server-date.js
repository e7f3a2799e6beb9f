'use strict'
// Gives server functions the agreed time while their machine's clock is wrong. Libraries such as better-auth read `Date`, and would
// otherwise end every session, or sign tokens that last for a year.
//
// `performance.timeOrigin` is not shifted, because the clock may have been right when the process started.

const { nowOfDate } = require('../lib/temporal-now')

const MachineDate = Date
const machineNow = Date.now

let correctionMs = 0

const agreedNow = () => machineNow() + correctionMs

/** Returns the present shift in milliseconds. */
const dateCorrection = () => correctionMs

/**
 * Shifts the present time of `Date`, `Temporal` and `Intl` by this many milliseconds from now on.
 * On a machine with a correct clock, nothing is replaced.
 *
 * @param {number} ms an integer
 */
function correctDate(ms) {
  correctionMs = ms
  if (ms === 0 || MachineDate.now === agreedNow) return
  replaceDate()
  replaceFormats()
  // Node can be built without Temporal.
  if (globalThis.Temporal) Object.assign(Temporal.Now, nowOfDate(Temporal.Now.timeZoneId))
}

function replaceDate() {
  MachineDate.now = agreedNow
  globalThis.Date = new Proxy(MachineDate, {
    apply: () => new MachineDate(agreedNow()).toString(),
    construct: (target, args, subclass) =>
      Reflect.construct(target, args.length === 0 ? [agreedNow()] : args, subclass),
  })
  // Some libraries recognize a date by its constructor.
  MachineDate.prototype.constructor = globalThis.Date
}

/** Changes the prototype, because an application usually creates its formatters once, while it loads. */
function replaceFormats() {
  const { prototype } = Intl.DateTimeFormat
  const machine = Object.create(null, Object.getOwnPropertyDescriptors(prototype))
  prototype.formatToParts = function formatToParts(date = agreedNow()) {
    return machine.formatToParts.call(this, date)
  }
  // The standard defines `format` as a getter that returns a bound function.
  Object.defineProperty(prototype, 'format', {
    get() {
      const format = Reflect.get(machine, 'format', this)
      return (date = agreedNow()) => format(date)
    },
  })
}

module.exports = { correctDate, dateCorrection }
