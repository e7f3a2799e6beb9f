/**
 * Loads the script with which `conflux dev --watch` shows the container's errors in the page. Bundlers would try to resolve an `import()`.
 *
 * @param {string} socketUrl
 */
export function loadOverlay(socketUrl) {
  const src = `${socketUrl.replace(/^ws/, 'http')}/overlay`
  globalThis.document?.head?.append(Object.assign(document.createElement('script'), { type: 'module', src }))
}
