// Permits two things to a package while it loads, which the application's own code must not do. `additions.js` marks that code.
//
// - It may read the clock, which shows 0. Packages do that to time themselves.
// - The objects that it puts into `globalThis` are not frozen, as its own variables are not. zod and arktype keep their settings there.

const { defineProperty, getOwnPropertyDescriptor, ownKeys } = Reflect

let depth = 0
/** The globals from before the outermost package began to load. @type {Set<string | symbol>} */
let known = new Set()

const ScriptDate = Date
const now = () => (depth > 0 ? 0 : scriptNow())
const scriptNow = ScriptDate.now
ScriptDate.now = now
// Packages keep the class that they find, so it must remain in place.
globalThis.Date = ScriptDate.prototype.constructor = new Proxy(ScriptDate, {
  construct: (target, parts, derived) =>
    Reflect.construct(target, parts.length === 0 && depth > 0 ? [0] : parts, derived),
})

function enter() {
  if (depth++ === 0) known = new Set(ownKeys(globalThis))
}

function leave() {
  if (--depth > 0) return
  for (const name of ownKeys(globalThis)) {
    let { value, enumerable } = getOwnPropertyDescriptor(globalThis, name) ?? {}
    if (known.has(name) || typeof value !== 'object' || value === null) continue
    // The script freezes all that it can reach from its globals, but it calls no getter.
    defineProperty(globalThis, name, {
      enumerable,
      get: () => value,
      set: (next) => {
        value = next
      },
    })
  }
}

/** Returns a function that calls `load` as the code of a package. @param {() => unknown} load */
const loading = (load) => () => {
  // A method may be the first to require a file. It has a clock of its own.
  if (Object.isFrozen(globalThis)) return load()
  enter()
  try {
    return load()
  } finally {
    leave()
  }
}

defineProperty(globalThis, '__conflux_packages', { value: { enter, leave, loading } })
