// Sign-in by better-auth, whose records are in the rooms of the kind `login`.

import { APIError, type DBAdapter, betterAuth } from 'better-auth'
import { createAuthMiddleware, isAPIError } from 'better-auth/api'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'
import { createHmac } from 'node:crypto'
import { DAY, isUserName, nameKeyOf } from '../rules.ts'
import { env } from './env.ts'
import { type Mail, sendMail } from './mail.ts'

type User = { id: string; name: string; email: string; emailVerified: boolean }
type Link = { user: User; url: string }

const baseURL = env('SITE')
const secret = env('BETTER_AUTH_SECRET')
const HIDDEN = { required: false, input: false, returned: false } as const
const additionalFields = {
  nameKey: { type: 'string', unique: true, ...HIDDEN },
  confirmBy: { type: 'date', ...HIDDEN },
} as const

const HOUR = 3_600_000
const MAILS_AN_HOUR = 3

const equal = (model: string, field: string, value: string) => ({ model, where: [{ field, value }] })
const refusal = (message: string) => new APIError('BAD_REQUEST', { message })

const removeLinks = (records: DBAdapter, userId: string) =>
  records.deleteMany(equal('verification', 'value', userId))

/** An address without an account gets a mail, too. Neither the delay of the response nor an error then reveals which addresses have one. */
function mailOf(to: string, link?: Link): Mail {
  const ending = 'If you did not ask for it, ignore this mail.'
  if (!link) {
    const text = `You asked for a new password, but this address has no account at ${baseURL}. If you have signed up without choosing a password, that sign-up has expired, or a later one has taken its name. You can sign up again.\n\n${ending}`
    return { to, subject: 'This address has no account', text }
  }
  const text = `Open this link to choose the password of the account ${link.user.name}:\n\n${link.url}\n\nIt works for an hour. ${ending}`
  return { to, subject: 'Choose your password', text }
}

const hashOf = (address: string) => createHmac('sha256', secret).update(address).digest('hex')

/** Each mail of the last hour has a record, with a hash in place of its address. */
const countMails = (records: DBAdapter, address: string) =>
  records.count({
    model: 'verification',
    where: [
      { field: 'value', value: hashOf(address) },
      { field: 'expiresAt', operator: 'gt', value: new Date() },
    ],
  })

const tooManyMails = () =>
  new APIError('TOO_MANY_REQUESTS', {
    message: `We have sent ${MAILS_AN_HOUR} mails to this address. Open the last one, or try again in an hour.`,
  })

/** Sends a mail, or throws an error for the page. */
async function sendLimited(records: DBAdapter, mail: Mail) {
  const value = hashOf(mail.to)
  const identifier = `mail:${crypto.randomUUID()}`
  const now = new Date()
  await records.create({
    model: 'verification',
    data: { identifier, value, createdAt: now, updatedAt: now, expiresAt: new Date(Date.now() + HOUR) },
  })
  try {
    if ((await countMails(records, mail.to)) > MAILS_AN_HOUR) throw tooManyMails()
    await sendMail(mail).catch(() => {
      const message = 'We could not send the mail. Check the address, or try again later.'
      throw new APIError('FAILED_DEPENDENCY', { message })
    })
  } catch (error) {
    await records.delete(equal('verification', 'identifier', identifier))
    throw error
  }
}

/** Removes a user and their links, unless the user has confirmed the address meanwhile. */
async function removeUnconfirmed(records: DBAdapter, { id }: User) {
  const where = [
    { field: 'id', value: id },
    { field: 'emailVerified', value: false },
  ]
  if ((await records.deleteMany({ model: 'user', where })) > 0) await removeLinks(records, id)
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
  const namesake = await records.findOne<User>(equal('user', 'nameKey', nameKeyOf(String(name))))
  if (namesake?.emailVerified) throw refusal('That name is taken.')
  const address = String(email).toLowerCase()
  // The new account could get no link, so the earlier account and its links must stay.
  if ((await countMails(records, address)) >= MAILS_AN_HOUR) throw tooManyMails()
  // A sign-up replaces an unconfirmed one with the same name or address, so that a user can correct either.
  for (const earlier of [namesake, await records.findOne<User>(equal('user', 'email', address))]) {
    const isRepeated = earlier?.name === name && earlier?.email === address
    if (earlier && !isRepeated) await removeUnconfirmed(records, earlier)
  }
}

export const auth = authServer(
  (database) => {
    const records = database({ user: { additionalFields } })
    const links = new WeakMap<Request, Link>()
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
        // better-auth ignores an error of this function, so the hook `after` sends the link.
        sendResetPassword: async (link, request) => void links.set(request!, link),
        async onPasswordReset({ user: { id } }) {
          await records.update({ ...equal('user', 'id', id), update: { emailVerified: true } })
          await removeLinks(records, id)
        },
      },
      hooks: {
        before: createAuthMiddleware(async ({ path, body }) => {
          if (path === '/delete-user' && !body?.password) throw refusal('Enter your password.')
          if (path === '/sign-up/email') await checkSignUp(records, body ?? {})
        }),
        after: createAuthMiddleware(async ({ path, body, request, context }) => {
          if (path === '/request-password-reset' && !isAPIError(context.returned))
            await sendLimited(records, mailOf(body.email.toLowerCase(), links.get(request!)))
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
          beforeDelete: ({ id }) =>
            removeLinks(records, id).then(() => records.delete(equal('user', 'id', id))),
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
