// The adapter suite of better-auth. Its part for serial ids does not apply, because the adapter refuses that option.
import {
  authFlowTestSuite,
  caseInsensitiveTestSuite,
  joinsTestSuite,
  normalTestSuite,
  testAdapter,
  transactionsTestSuite,
  uuidTestSuite,
} from '@better-auth/test-utils/adapter'
import { confluxAdapter } from 'conflux/better-auth'
import { start } from 'conflux/testing'

const site = await start(new URL('app.js', import.meta.url))

const { execute } = await testAdapter({
  adapter: () => confluxAdapter(site),
  runMigrations() {},
  tests: [
    normalTestSuite(),
    caseInsensitiveTestSuite(),
    transactionsTestSuite(),
    authFlowTestSuite(),
    joinsTestSuite(),
    uuidTestSuite(),
  ],
  onFinish: site.close,
})
execute()
