import conflux from 'conflux'
import { connect } from 'conflux/client'
import { afterEach, expect, test, vi } from 'vitest'
import { defineCases } from './cases.cjs'

defineCases({ conflux, connect, test, expect, afterEach, timers: vi })
