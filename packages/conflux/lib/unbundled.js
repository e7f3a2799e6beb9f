'use strict'
// The entry for bundlers of server components, as in Next.js. It loads the installed package at run time, as the native part cannot be bundled.

const path = process.getBuiltinModule('node:path')
const load = process.getBuiltinModule('node:module').createRequire(path.join(process.cwd(), 'package.json'))

/** Returns the manifest of the installed package, which a project names either `conflux` or as the registry does. */
function installedManifest() {
  try {
    return load.resolve('conflux/package.json')
  } catch {
    return load.resolve(`${require('../package.json').name}/package.json`)
  }
}

module.exports = load(path.join(path.dirname(installedManifest()), 'lib/index.js'))
