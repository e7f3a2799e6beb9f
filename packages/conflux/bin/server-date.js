'use strict'
// Gives server functions the agreed time while their machine's clock is wrong. Libraries such as better-auth read `Date`, and would
// otherwise end every session, or sign tokens that last for a year.

const MachineDate = Date
const machineNow = Date.now

let correctionMs = 0

const agreedNow = () => machineNow() + correctionMs

/** Shifts `Date` by this many milliseconds from now on. On a machine with a correct clock, this is never called. @param {number} ms */
function correctDate(ms) {
  correctionMs = ms
  if (MachineDate.now === agreedNow) return
  MachineDate.now = agreedNow
  globalThis.Date = new Proxy(MachineDate, {
    apply: () => new MachineDate(agreedNow()).toString(),
    construct: (target, args, subclass) =>
      Reflect.construct(target, args.length === 0 ? [agreedNow()] : args, subclass),
  })
  // Some libraries recognize a date by its constructor.
  MachineDate.prototype.constructor = globalThis.Date
}

module.exports = { correctDate }
