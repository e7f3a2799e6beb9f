// The accounts of bench/neighbours. It uses the better-auth that the npm package's tests have installed.
import { createRequire } from 'node:module'
import { authServer } from '../../../packages/conflux/lib/better-auth.mjs'

const { resolve } = createRequire(new URL('../../../packages/conflux/package.json', import.meta.url))
const { betterAuth } = await import(resolve('better-auth'))
const { jwt } = await import(resolve('better-auth/plugins/jwt'))

const auth = authServer((database) =>
  betterAuth({
    database,
    secret: 'only for this benchmark: 7c1e09b4d25a8f36',
    baseURL: 'http://localhost',
    logger: { disabled: true },
    emailAndPassword: { enabled: true },
    // Each request for /ok is the first of its window, so it removes the expired counts.
    rateLimit: { storage: 'database', max: 1_000_000, customRules: { '/ok': { window: 0.001, max: 1 } } },
    plugins: [jwt()],
  }),
)

export const fetch = auth.fetch
