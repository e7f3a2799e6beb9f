'use strict'
// Opens the operators' ports of this process and its children, for tests that use those ports only as a tool.
// `operators-token.test.mjs` tests the default.

process.env.CONFLUX_OPEN_HTTP = '1'
