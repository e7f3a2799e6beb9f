const conflux = require('conflux')
const { connect } = require('conflux/client')
const { start } = require('conflux/testing')
const { defineCases } = require('./cases.cjs')

defineCases({ conflux, connect, start, test, expect, afterEach, timers: jest })
