// Checks the options of `offline`, and looks up what they say about a view or a method.
import { checkOptions, checkedPredictions } from '../users/checks.js'
import { invalid, kindOf } from '../users/errors.js'
import { isObject } from '../values.js'
import { database } from './storage.js'

/** @typedef {import('../users/predictions.js').Predict} Predict */

/** @typedef {{ predict?: (...args: any[]) => Predict, predictIn?: (...args: any[]) => Record<string, Predict> }} MethodOptions */

/**
 * @typedef {object} OfflineOptions
 * @property {() => string | null | undefined} user names the user of the device, without a network
 * @property {string} [version] changes with each build of the page
 * @property {readonly string[]} [views] the views and selects whose values are stored
 * @property {Record<string, MethodOptions>} [methods] the mutations and methods that may wait
 * @property {import('./storage.js').Storage} [storage]
 */

export class Settings {
  #user
  #views
  #methods

  /** @param {OfflineOptions} options */
  constructor(options) {
    checkOptions('offline', options, ['user', 'version', 'views', 'methods', 'storage'])
    const { user, version, views = [], methods = {}, storage = database() } = options
    if (typeof user !== 'function')
      throw invalid(`the option user must be a function that returns an id or null, got ${kindOf(user)}`)
    if (!Array.isArray(views) || views.some((name) => typeof name !== 'string'))
      throw invalid("the option views must be an array of names, as in ['board']")
    if (views.length > 0 && (typeof version !== 'string' || version === ''))
      throw invalid('stored views need the option version, a text that changes with each build')
    if (!isObject(methods) || Array.isArray(methods))
      throw invalid('the option methods must have an object for each method, as in { add: {} }')
    for (const [name, its] of Object.entries(methods)) {
      checkOptions(`the method ${name} in offline`, its, ['predict', 'predictIn'])
      if (Object.values(its).some((run) => run !== undefined && typeof run !== 'function'))
        throw invalid(`predict and predictIn of ${name} must be functions of the call's arguments`)
    }
    if (typeof storage?.update !== 'function')
      throw invalid('the option storage must be the result of keyValue(store) or database(name)')
    this.#user = user
    this.#views = new Set(views)
    this.#methods = new Map(Object.entries(methods))
    this.version = version
    this.storage = storage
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

  /** Throws unless a method may wait. @param {string | undefined} room @param {string} method */
  checkListed(room, method) {
    if (this.#optionsOf(room, method) !== undefined) return
    if (room === undefined && [...this.#methods.keys()].some((name) => name.endsWith(`/${method}`)))
      throw invalid(`${method} needs a room: write client.room(name).enqueue`)
    const listed = [...this.#methods.keys()].join(', ') || 'none'
    throw invalid(`${method} may not wait: add it to the methods of offline (${listed}), or use perform`)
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
