// Notices that the application was deployed again. A release has 8 digits for the container, and 8 for the page's build.

const NO_BUILD = '00000000'

export class Release {
  isOutdated = false
  /** @type {string | null} */
  #container = null
  #build

  /** @param {string[]} urls the addresses of the sockets */
  constructor(urls) {
    this.#build = urls.some((url) => url.split('/')[2] === globalThis.location?.host)
      ? loadedBuild()
      : undefined
  }

  /** Takes in a node's release, and returns whether `isOutdated` has changed. @param {string} release */
  update(release) {
    const container = release.slice(0, 8)
    const build = release.slice(8)
    const was = this.isOutdated
    const isOtherBuild = build !== NO_BUILD && build !== (this.#build ??= build)
    this.isOutdated = container !== (this.#container ??= container) || isOtherBuild
    return this.isOutdated !== was
  }
}

/** Returns the build that came with this page. During a deploy, the first socket may reach a node with another. @returns {string | undefined} */
function loadedBuild() {
  const { performance } = /** @type {any} */ (globalThis)
  const timings = performance?.getEntriesByType?.('navigation')[0]?.serverTiming
  return timings?.find((/** @type {{ name: string }} */ { name }) => name === 'conflux-build')?.description
}
