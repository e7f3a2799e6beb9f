import conflux from 'conflux'
import { connect } from 'conflux/client'
import { start } from 'conflux/testing'
import { afterEach, expect, test, vi } from 'vitest'
import { defineCases } from './cases.cjs'

defineCases({ conflux, connect, start, test, expect, afterEach, timers: vi })
