const { TestEnvironment } = require('jest-environment-jsdom')

/** jsdom has no `fetch`. The store must need nothing else from Node: there is no `TextDecoder` either, for example. */
module.exports = class extends TestEnvironment {
  async setup() {
    await super.setup()
    // Node's `fetch` refuses the signals of jsdom.
    Object.assign(this.global, { fetch, AbortController, AbortSignal })
  }
}
