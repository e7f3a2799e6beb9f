// Accounts with passwords. The nodes run this file if .env has BETTER_AUTH_SECRET.
import { betterAuth } from 'better-auth'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'

// better-auth reads its secret and its address from the variables of run.js.
const auth = authServer((database) =>
  betterAuth({
    database,
    emailAndPassword: { enabled: true },
    plugins: [
      jwt({
        disableSettingJwtHeader: true,
        jwt: {
          issuer: 'accounts',
          audience: 'accounts',
          // Anyone can sign up with any address, so a token has only a confirmed one.
          definePayload: ({ user }) => (user.emailVerified ? { email: user.email } : {}),
        },
      }),
    ],
  }),
)

export const routes = { '/api/auth/': { bodyBytes: 8192 } }
export const fetch = auth.fetch
