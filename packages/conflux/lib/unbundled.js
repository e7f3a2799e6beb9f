'use strict'
// The entry for bundlers of server components, as in Next.js. It loads the installed package at run time, as the native part cannot be bundled.

const path = process.getBuiltinModule('node:path')
const load = process.getBuiltinModule('node:module').createRequire(path.join(process.cwd(), 'package.json'))

module.exports = load(path.join(path.dirname(load.resolve('conflux/package.json')), 'lib/index.js'))
