/**
 * Loads the script with which `conflux dev --watch` shows the container's errors in the page. Bundlers would try to resolve an `import()`.
 *
 * @param {string} socketUrl
 */
export function loadOverlay(socketUrl) {
  const src = socketUrl.replace(/^ws/, 'http').replace(/\?.*|$/, '/overlay')
  try {
    document.head.append(Object.assign(document.createElement('script'), { type: 'module', src }))
  } catch {
    // There is no page, or its policy forbids the script.
  }
}
