// Checks the options of `offline`, and looks up what they say about a view or a method.
import { frozen } from '../patch.js'
import { checkOptions, checkedPredictions } from '../users/checks.js'
import { invalid, kindOf } from '../users/errors.js'
import { copied, isObject } from '../values.js'
import { ANY_NAME, FORMAT, hasAny, misfitIn } from './shapes.js'
import { database } from './storage.js'

/** @typedef {import('../users/predictions.js').Predict} Predict */

/** @typedef {{ predict?: (...args: any[]) => Predict, predictIn?: (...args: any[]) => Record<string, Predict> }} MethodOptions */

/**
 * @typedef {object} OfflineOptions
 * @property {() => string | null | undefined} user names the user of the device, without a network
 * @property {import('./shapes.js').Contract} [contract] the shapes that this build of the page can read
 * @property {string} [version] changes whenever stored values become unusable in a way that the contract does not show
 * @property {readonly string[]} [views] the views and selects whose values are stored
 * @property {Record<string, unknown>} [fallbacks] by view, the value on which predictions start while the device has none
 * @property {Record<string, MethodOptions>} [methods] the mutations and methods that may wait
 * @property {import('./storage.js').Storage} [storage]
 */

export class Settings {
  #user
  #views
  #fallbacks
  #methods
  #contract

  /** @param {OfflineOptions} options */
  constructor(options) {
    checkOptions('offline', options, [
      'user',
      'contract',
      'version',
      'views',
      'fallbacks',
      'methods',
      'storage',
    ])
    const {
      user,
      contract,
      version,
      views = [],
      fallbacks = {},
      methods = {},
      storage = database(),
    } = options
    if (typeof user !== 'function')
      throw invalid(`the option user must be a function that returns an id or null, got ${kindOf(user)}`)
    if (!Array.isArray(views) || views.some((name) => typeof name !== 'string'))
      throw invalid("the option views must be an array of names, as in ['board']")
    if (contract !== undefined && (contract?.format !== FORMAT || !isObject(contract.views)))
      throw invalid('the option contract must be the JSON that this release of `conflux contract` writes')
    this.#contract = contract
    for (const name of views) this.#checkStoredView(name, version)
    if (!isObject(fallbacks) || Object.keys(fallbacks).some((name) => !views.includes(name)))
      throw invalid(
        'the option fallbacks must have values for names in the option views, as in { board: [] }',
      )
    if (!isObject(methods) || Array.isArray(methods))
      throw invalid('the option `methods` must have an object for each call, as in { add: {} }')
    for (const [name, its] of Object.entries(methods)) {
      checkOptions(`${name} in offline`, its, ['predict', 'predictIn'])
      if (Object.values(its).some((run) => run !== undefined && typeof run !== 'function'))
        throw invalid(`predict and predictIn of ${name} must be functions of the call's arguments`)
    }
    if (typeof storage?.update !== 'function')
      throw invalid('the option storage must be the result of keyValue(store) or database(name)')
    this.#user = user
    this.#views = new Set(views)
    this.#fallbacks = new Map(Object.entries(frozen(copied(fallbacks, 'fallbacks'))))
    this.#methods = new Map(Object.entries(methods))
    this.version = version
    this.storage = storage
  }

  /** Throws unless the page can tell whether a stored value of a view suits it. @param {string} name @param {unknown} version */
  #checkStoredView(name, version) {
    const shapes = this.#shapesOf(name)
    if (shapes?.length === 0)
      throw invalid(
        `the contract has no view ${name}: correct the name, or run \`npx conflux contract\` again`,
      )
    if (typeof version === 'string' && version !== '') return
    if (shapes === undefined)
      throw invalid(
        'stored views need the option contract, or the option version: a text that changes with each build',
      )
    if (shapes.some(hasAny))
      throw invalid(
        `the stored view ${name} needs the option version, because a part of its value has no type, or a recursive one`,
      )
  }

  /** Returns the shapes of the views with a name, or `undefined` without a contract. @param {string} name with its kind, or for every kind */
  #shapesOf(name) {
    if (this.#contract === undefined) return undefined
    const [kind, own] = partsOf(name)
    const isMeant = (/** @type {string} */ key) => {
      const [itsKind, its] = partsOf(key)
      const isOfKind = kind === undefined || itsKind === undefined || kind === itsKind
      return isOfKind && (its === own || its === ANY_NAME)
    }
    const { views } = this.#contract
    return Object.keys(views)
      .filter(isMeant)
      .map((key) => views[key].value)
  }

  /**
   * Returns the path of a part of a view's value that this page cannot read, or `null`.
   *
   * @param {import('../users/view.js').View} view
   * @param {unknown} value
   */
  misfitOf({ room, name }, value) {
    const shapes = this.#shapesOf(namesOf(room, name)[0])
    const path = shapes === undefined ? null : misfitIn(shapes.flat(), value)
    return path === null ? null : `value${path}`
  }

  /** Returns the name of the device's user, `null` for a guest, or `undefined` if the user is not known yet. */
  askUser() {
    const name = this.#user()
    if (name === null || name === undefined || typeof name === 'string') return name
    throw invalid(`the option user must return a string or null at once, got ${kindOf(name)}`)
  }

  /** @param {import('../users/view.js').View} view */
  isStored({ room, name, mode }) {
    if (mode.once || mode.signals) return false
    // A select over all rooms has a kind, and may be opened without a room.
    if (room === undefined && [...this.#views].some((it) => it.endsWith(`/${name}`))) return true
    return namesOf(room, name).some((it) => this.#views.has(it))
  }

  /** @param {import('../users/view.js').View} view */
  fallbackOf({ room, name }) {
    const listed = namesOf(room, name).find((it) => this.#fallbacks.has(it))
    return listed === undefined ? undefined : this.#fallbacks.get(listed)
  }

  /** Throws unless a method may wait. @param {string | undefined} room @param {string} method */
  checkListed(room, method) {
    if (this.#optionsOf(room, method) !== undefined) return
    if (room === undefined && [...this.#methods.keys()].some((name) => name.endsWith(`/${method}`)))
      throw invalid(`${method} needs a room: write client.room(name).enqueue`)
    const listed = [...this.#methods.keys()].join(', ') || 'none'
    throw invalid(
      `${method} may not wait: add it to the option \`methods\` of offline (${listed}), or use perform`,
    )
  }

  /** @param {string | undefined} room @param {string} method @param {any[]} args */
  predictionsOf(room, method, args) {
    const { predict, predictIn } = this.#optionsOf(room, method) ?? {}
    return checkedPredictions(room, { predict: predict?.(...args), predictIn: predictIn?.(...args) })
  }

  /** @param {string | undefined} room @param {string} method */
  #optionsOf(room, method) {
    const name = namesOf(room, method).find((it) => this.#methods.has(it))
    return name === undefined ? undefined : this.#methods.get(name)
  }
}

/** Returns the names under which a view or a method may be listed. @param {string | undefined} room @param {string} name */
const namesOf = (room, name) => (room === undefined ? [name] : [`${room.split('/')[0]}/${name}`, name])

/** Splits `kind/name`. A name may have no kind. @param {string} name @returns {[kind: string | undefined, name: string]} */
function partsOf(name) {
  const slash = name.indexOf('/')
  return slash === -1 ? [undefined, name] : [name.slice(0, slash), name.slice(slash + 1)]
}
