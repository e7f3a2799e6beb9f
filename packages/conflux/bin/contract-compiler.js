'use strict'
// The process of TypeScript from which contracts are derived.

/** It starts on first use. A later snapshot parses only the files that have changed, which takes a fraction of the time. */
class Compiler {
  /** @type {import('typescript/sync').API | undefined} */
  #api
  /** @type {import('typescript/sync').Snapshot | undefined} */
  #snapshot

  /** @param {import('./contract-shapes.mjs').TypeScript} typescript @param {string} directory */
  apiOf(typescript, directory) {
    return (this.#api ??= new typescript.API({ cwd: directory }))
  }

  /**
   * Returns a project as its files are now. It is valid until the next call.
   *
   * @param {import('typescript/sync').API} api the result of `apiOf`
   * @param {string} config
   * @param {Record<string, string>} files texts that are added to those on disk, by their paths
   */
  snapshotOf(api, config, files) {
    const snapshot = api.createSnapshot({
      openProjects: [config],
      fileSystem: { kind: 'layer', files },
      fileNotifications: { invalidateAll: true },
    })
    // The earlier snapshot has kept the parsed files in the cache until now.
    this.#snapshot?.dispose()
    this.#snapshot = snapshot
    return snapshot
  }

  close() {
    const api = this.#api
    this.#api = undefined
    this.#snapshot = undefined
    try {
      api?.close()
    } catch {
      // The process has ended already.
    }
  }
}

module.exports = { Compiler }
