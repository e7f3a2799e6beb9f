'use strict'
// `conflux/server` has only types. With `verbatimModuleSyntax`, TypeScript keeps an empty import of it.

module.exports = {}
