// The places in which a page keeps its outbox and its values.
import { invalid, kindOf } from '../users/errors.js'
import { untilShown, watchPage, whenSuspended } from './lifecycle.js'

/** @typedef {Map<string, string | undefined>} Writes the new text of each key, or `undefined` to delete it */

/**
 * @typedef {object} Storage its operations take effect in the order in which they are called
 * @property {(key: string) => Promise<string | undefined>} get
 * @property {(key: string, change: (text: string | undefined) => Writes, isDurable: boolean) => Promise<void>} update reads one key,
 *   and makes the writes that `change` returns before any other update reads. A crash may leave out the last of these writes
 * @property {(listener: (key: string) => void) => () => void} watch reports the durable updates of other clients
 * @property {Handover} [handover] only a browser has one
 */

/**
 * @typedef {object} Handover a small store whose operations take effect at once, so that a page can use it while it unloads
 * @property {(key: string) => string | undefined} get
 * @property {(key: string, text: string | undefined) => boolean} set returns whether it has stored the text. `undefined` deletes it
 */

const STORE = 'texts'

/** A connection, or a call that is not stored, waits at most this long for the storage. */
export const STORAGE_MS_MAX = 1000

/** Safari can leave a request without any answer. After this time, the storage counts as broken. */
export const ANSWER_MS_MAX = 10_000

/**
 * Returns a storage in an IndexedDB database, which all tabs of an origin share.
 *
 * @param {string} [name]
 * @returns {Storage}
 */
export function database(name = 'conflux') {
  if (typeof name !== 'string') throw invalid(`database takes a name, got ${kindOf(name)}`)
  /** @type {Promise<IDBDatabase> | null} */
  let opened = null
  watchPage()

  /** @param {string} key the one that `work` reads @param {(connection: IDBDatabase) => Promise<any>} work */
  async function withConnection(key, work) {
    // Safari loses its connection in the background, and every browser closes it when the user deletes the site's data.
    for (let attempt = 1; ; attempt++) {
      await untilShown()
      const current = (opened ??= openDatabase(name))
      try {
        const connection = await current
        await untilShown()
        return await work(connection).catch(async (error) => {
          if (!isLost(error)) throw error
          await deleteLost(connection, key)
          return work(connection)
        })
      } catch (error) {
        if (isFull(error)) throw error
        if (opened === current) opened = null
        current.then((connection) => connection.close()).catch(() => {})
        if (attempt === 2) throw error
      }
    }
  }

  return {
    get: (key) => withConnection(key, (connection) => transact(connection, key)),
    async update(key, change, isDurable) {
      let hasWritten = false
      const noteWrites = (/** @type {string | undefined} */ text) => {
        const writes = change(text)
        hasWritten = writes.size > 0
        return writes
      }
      await withConnection(key, (connection) => transact(connection, key, noteWrites, isDurable))
      if (!hasWritten || !isDurable) return
      const channel = channelOf(name)
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a channel has one origin
      channel?.postMessage(key)
      channel?.close()
    },
    watch(listener) {
      const channel = channelOf(name)
      channel?.addEventListener('message', ({ data }) => listener(data))
      return () => channel?.close()
    },
    handover: globalThis.document && handoverOf(name),
  }
}

/** @param {string} name that of the database @returns {Handover} */
const handoverOf = (name) => ({
  get: (key) => (hasLocalStorage() ? (localStorage.getItem(`${name} ${key}`) ?? undefined) : undefined),
  set(key, text) {
    try {
      if (text === undefined) localStorage.removeItem(`${name} ${key}`)
      else localStorage.setItem(`${name} ${key}`, text)
      return true
    } catch {
      // The store is full or blocked.
      return false
    }
  },
})

/** @param {string} name */
function channelOf(name) {
  try {
    // Node has channels, too, and an open one would keep its process alive.
    return globalThis.indexedDB ? new BroadcastChannel(`conflux ${name}`) : null
  } catch {
    // Firefox blocks channels together with a site's cookies.
    return null
  }
}

/** @param {string} name @returns {Promise<IDBDatabase>} */
function openDatabase(name) {
  return new Promise((resolve, reject) => {
    if (!globalThis.indexedDB) throw new Error('there is no IndexedDB; pass storage: keyValue(store)')
    const request = indexedDB.open(name, 1)
    let isLate = false
    // The next attempt makes a new request, which may get an answer.
    const timer = setTimeout(() => {
      isLate = true
      reject(new Error('the database has not opened'))
    }, ANSWER_MS_MAX)
    request.addEventListener('upgradeneeded', () => request.result.createObjectStore(STORE))
    request.addEventListener('error', () => {
      clearTimeout(timer)
      reject(request.error)
    })
    request.addEventListener('success', () => {
      clearTimeout(timer)
      const connection = request.result
      // Other code creates an empty database when it opens a missing one.
      const isEmpty = connection.objectStoreNames.length === 0
      if (isLate || isEmpty) {
        connection.close()
        if (isEmpty) indexedDB.deleteDatabase(name)
        return reject(new Error('the database was empty'))
      }
      // An open connection would block the deletion of the database.
      connection.addEventListener('versionchange', () => connection.close())
      resolve(connection)
    })
  })
}

/**
 * Reads a key, and makes the writes of `change` in the same transaction. Resolves with the text that it has read.
 *
 * @param {IDBDatabase} connection @param {string} key @param {(text: string | undefined) => Writes} [change] @param {boolean} [isDurable]
 * @returns {Promise<string | undefined>}
 */
function transact(connection, key, change, isDurable = false) {
  return new Promise((resolve, reject) => {
    const durability = isDurable ? 'strict' : 'relaxed'
    const transaction = connection.transaction(STORE, change ? 'readwrite' : 'readonly', { durability })
    const store = transaction.objectStore(STORE)
    const read = store.get(key)
    // The open transaction of a suspended page would block all other tabs. The caller tries again afterwards.
    const stopWatching = whenSuspended(() => abort(transaction))
    transaction.addEventListener('complete', () => {
      stopWatching()
      resolve(read.result)
    })
    transaction.addEventListener('abort', () => {
      stopWatching()
      reject(transaction.error ?? new Error('a write was aborted'))
    })
    read.addEventListener('error', () => isLost(read.error) && reject(read.error))
    read.addEventListener('success', () => {
      try {
        for (const [written, text] of change?.(read.result) ?? []) {
          if (text === undefined) store.delete(written)
          else store.put(text, written)
        }
        // Without this, the commit needs another turn of a tab that may be frozen by then.
        transaction.commit()
      } catch (error) {
        reject(error)
        abort(transaction)
      }
    })
  })
}

/**
 * Returns whether a read has failed for good. Chromium keeps a large text in a file of its own, and may lose that file.
 *
 * @param {any} error
 */
const isLost = (error) => error?.name === 'NotReadableError'

/**
 * Deletes a key whose text is lost, and the keys that begin with it, which only that text has listed.
 *
 * @param {IDBDatabase} connection
 * @param {string} key
 */
async function deleteLost(connection, key) {
  async function deleteUnlessReplaced() {
    if (!isLost(await transact(connection, key).catch((error) => error))) return
    const transaction = connection.transaction(STORE, 'readwrite')
    transaction.objectStore(STORE).delete(IDBKeyRange.bound(key, `${key}\uffff`))
    transaction.commit()
    await new Promise((resolve) => {
      for (const type of ['complete', 'abort']) transaction.addEventListener(type, resolve)
    })
  }
  // The failed read ends its transaction, so only a lock keeps this tab from deleting what another has written since.
  await (navigator.locks?.request(`conflux ${connection.name}`, deleteUnlessReplaced) ??
    deleteUnlessReplaced())
}

/** @param {IDBTransaction} transaction */
function abort(transaction) {
  try {
    transaction.abort()
  } catch {
    // Its commit has begun, and needs the page no more.
  }
}

/**
 * @typedef {object} KeyValueStore
 * @property {(key: string) => any} getItem
 * @property {(key: string, text: string) => unknown} setItem
 * @property {(key: string) => unknown} removeItem
 */

/** @type {WeakMap<KeyValueStore, Storage>} */
const storages = new WeakMap()

/**
 * Returns a storage in a store that only this process uses, such as React Native's AsyncStorage.
 *
 * @param {KeyValueStore} store
 * @returns {Storage}
 */
export function keyValue(store) {
  if ([store?.getItem, store?.setItem, store?.removeItem].some((method) => typeof method !== 'function'))
    throw invalid('keyValue takes a store with the methods getItem, setItem and removeItem')
  if (globalThis.document && hasLocalStorage() && store === localStorage)
    throw invalid('tabs would overwrite each other in localStorage; omit the option storage to use IndexedDB')
  const storage = storages.get(store) ?? queuedStorage(store)
  storages.set(store, storage)
  return storage
}

function hasLocalStorage() {
  try {
    return typeof localStorage.getItem === 'function'
  } catch {
    // The global is missing, or the browser blocks it.
    return false
  }
}

/** Makes updates atomic by running one operation at a time. @param {KeyValueStore} store @returns {Storage} */
function queuedStorage(store) {
  /** @type {Promise<unknown>} */
  let last = Promise.resolve()
  /** @type {Set<(key: string) => void>} */
  const listeners = new Set()
  const read = async (/** @type {string} */ key) => (await store.getItem(key)) ?? undefined

  /** @param {() => Promise<any>} work */
  function inTurn(work) {
    const result = last.then(work)
    last = result.catch(() => {})
    return result
  }

  return {
    get: (key) => inTurn(() => read(key)),
    update: (key, change, isDurable) =>
      inTurn(async () => {
        const writes = change(await read(key))
        for (const [written, text] of writes)
          await (text === undefined ? store.removeItem(written) : store.setItem(written, text))
        if (isDurable && writes.size > 0) for (const listener of listeners) listener(key)
      }),
    watch(listener) {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
  }
}

/** Returns whether an error means that the disk, or the site's share of it, is full. @param {any} error */
export const isFull = (error) => /quota|full|ENOSPC/i.test(`${error?.name} ${error?.message}`)

/**
 * Resolves with the result of `work`, or without a result if it fails or takes too long.
 *
 * @template Result @param {Promise<Result> | undefined} work @param {number} ms @returns {Promise<Result | undefined>}
 */
export function inTime(work, ms) {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(undefined), ms)
    void Promise.resolve(work)
      .then(resolve, () => resolve(undefined))
      .finally(() => clearTimeout(timer))
  })
}
