// Sign-in by better-auth, whose records are in the rooms of the kind `login`.

import { APIError, type DBAdapter, betterAuth } from 'better-auth'
import { createAuthMiddleware } from 'better-auth/api'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'
import { DAY, isUserName, nameKeyOf } from '../rules.ts'
import { env } from './env.ts'
import { sendMail } from './mail.ts'

type Link = { id: string; identifier: string; expiresAt: Date; createdAt: Date }

const baseURL = env('SITE')
const secret = env('BETTER_AUTH_SECRET')
const HIDDEN = { required: false, input: false, returned: false } as const
const additionalFields = {
  nameKey: { type: 'string', unique: true, ...HIDDEN },
  confirmBy: { type: 'date', ...HIDDEN },
} as const

/** An address gets at most this many links in the hour for which they work. */
const LINKS_MAX = 3

const equal = (model: string, field: string, value: string) => ({ model, where: [{ field, value }] })
const refusal = (message: string) => new APIError('BAD_REQUEST', { message })

async function sendLink(
  records: DBAdapter,
  { user, url, token }: { user: { id: string; name: string; email: string }; url: string; token: string },
) {
  const links = await records.findMany<Link>({
    ...equal('verification', 'value', user.id),
    sortBy: { field: 'createdAt', direction: 'asc' },
  })
  const position = links
    .filter(({ expiresAt }) => expiresAt > new Date())
    .findIndex(({ identifier }) => identifier.endsWith(token))
  if (position < 0 || position >= LINKS_MAX)
    return records.delete(equal('verification', 'identifier', `reset-password:${token}`))
  const text = `Open this link to choose the password of the account ${user.name}:\n\n${url}\n\nIt works for an hour. If you did not ask for it, ignore this mail.`
  return sendMail({ to: user.email, subject: 'Choose your password', text })
}

async function checkSignUp(records: DBAdapter, { name, email, image }: Record<string, unknown>) {
  if (image || String(email).length > 254)
    throw refusal('An account has no image, and an address has up to 254 characters.')
  if (!isUserName(String(name)))
    throw refusal('A name has 2 to 20 Latin letters, digits or underscores, and is not “bot”.')
  // A user who has not confirmed an address within a day may have taken another person's.
  await records.deleteMany({
    model: 'user',
    where: [
      { field: 'emailVerified', value: false },
      { field: 'confirmBy', operator: 'lt', value: new Date() },
    ],
  })
  // This precedes the search for the address, so that the answer does not reveal whether that has an account.
  if (await records.findOne(equal('user', 'nameKey', nameKeyOf(String(name)))))
    throw refusal('That name is taken.')
}

export const auth = authServer(
  (database) => {
    const records = database({ user: { additionalFields } })
    const removeLinks = (userId: string) => records.deleteMany(equal('verification', 'value', userId))
    return betterAuth({
      baseURL,
      secret,
      database,
      // A request's own origin must not count: a link for a new password could then lead to any site.
      trustedOrigins: env('OTHER_SITES', '').split(',').filter(Boolean),
      // On the internet, this limits the guesses of passwords, and the mails that a stranger can cause.
      rateLimit: { enabled: baseURL.startsWith('https:') || process.env.NODE_ENV === 'production' },
      // Only the link for a new password confirms an address. A stranger who has signed up with it first then keeps no password.
      emailAndPassword: {
        enabled: true,
        requireEmailVerification: true,
        revokeSessionsOnPasswordReset: true,
        // The response does not wait for the mail, because its delay would reveal that an address has an account.
        sendResetPassword: async (link) =>
          void sendLink(records, link).catch((error) => console.error('a mail was not sent:', error)),
        async onPasswordReset({ user: { id } }) {
          await records.update({ ...equal('user', 'id', id), update: { emailVerified: true } })
          await removeLinks(id)
        },
      },
      hooks: {
        before: createAuthMiddleware(async ({ path, body }) => {
          if (path === '/delete-user' && !body?.password) throw refusal('Enter your password.')
          if (path === '/sign-up/email') await checkSignUp(records, body ?? {})
        }),
      },
      databaseHooks: {
        user: {
          create: {
            before: async (user) => ({
              data: { ...user, nameKey: nameKeyOf(user.name), confirmBy: new Date(Date.now() + DAY) },
            }),
          },
        },
      },
      user: {
        additionalFields,
        // better-auth would remove the password first, and a crash would then leave an account that its user cannot delete.
        deleteUser: {
          enabled: true,
          beforeDelete: ({ id }) => removeLinks(id).then(() => records.delete(equal('user', 'id', id))),
        },
      },
      // Workspaces keep a copy of each member's name, and a link is the one way to a password.
      disabledPaths: ['/update-user', '/change-password', '/verify-email', '/send-verification-email'],
      plugins: [
        jwt({
          disableSettingJwtHeader: true,
          jwt: {
            issuer: 'workspace',
            audience: 'workspace',
            definePayload: ({ user: { name, email, emailVerified } }) => ({
              name,
              ...(emailVerified && { email }),
            }),
          },
        }),
      ],
    })
  },
  { kind: 'login' },
)
