const conflux = require('conflux')
const { connect } = require('conflux/client')
const { defineCases } = require('./cases.cjs')

defineCases({ conflux, connect, test, expect, afterEach, timers: jest })
