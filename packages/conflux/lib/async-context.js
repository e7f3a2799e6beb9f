'use strict'
// Keeps the values of an `AsyncLocalStorage` within one request or attempt, although all of them arrive by one connection.

const { AsyncResource } = require('node:async_hooks')

/** No code of the application runs in this context, so it stays empty. */
const EMPTY = new AsyncResource('conflux')

const create = () => new AsyncResource('conflux')

/** Returns a new asynchronous context without any values. */
const newContext = () => EMPTY.runInAsyncScope(create)

module.exports = { newContext }
