// Sign-in by better-auth, whose tables are in the room `auth`.

import { APIError, betterAuth } from 'better-auth'
import { type CleanedWhere, createAdapterFactory } from 'better-auth/adapters'
import { createAuthMiddleware } from 'better-auth/api'
import { jwt } from 'better-auth/plugins/jwt'
import type { AsOperator } from 'conflux/server'
import type * as app from '../app.ts'
import type { Condition, Row } from '../kinds/auth.ts'
import { SERVER } from '../rules.ts'
import { env } from './env.ts'
import { sendMail } from './mail.ts'

type Operator = AsOperator<typeof app>

const [baseURL, secret] = [env('SITE'), env('BETTER_AUTH_SECRET')]

/** Calls take plain JSON, so this turns dates into text. */
const plain = <Json>(value: unknown): Json => JSON.parse(JSON.stringify(value))

const explain = (error: Error & { code?: string }) => Promise.reject(error.code === 'rejected' ? new APIError('BAD_REQUEST', { message: error.message }) : error)

function roomAdapter(operator: Operator) {
  const room = operator.room('auth')
  const find = (model: string, where: CleanedWhere[] = []) => room.as(SERVER).query('rows', [model, plain<Condition[]>(where)])

  /** Changes or removes up to `limit` rows, each only if it still matches. Returns those. */
  async function change(model: string, where: CleanedWhere[], patch: unknown, limit = Infinity): Promise<any[]> {
    const changed = await Promise.all((await find(model, where)).slice(0, limit).map((row) => {
      const conditions = [{ field: 'id', operator: 'eq', value: row.id }, ...plain<Condition[]>(where)]
      return room.perform('change', [model, conditions, plain(patch)])
        .then(() => [{ ...row, ...plain<object>(patch) }], (error) => (error.data === 'missing' ? [] : explain(error)))
    }))
    return changed.flat()
  }

  return createAdapterFactory({
    config: { adapterId: 'conflux', supportsDates: false, supportsNumericIds: false },
    adapter: () => ({
      create: ({ model, data }) => room.perform('insert', [model, plain<Row>(data)]).then(() => data, explain),
      findOne: async ({ model, where }) => (await find(model, where))[0] as any ?? null,
      async findMany({ model, where, sortBy, offset = 0, limit }) {
        const rows = await find(model, where)
        const order = (a: any, b: any) => (Number(a > b) - Number(a < b)) * (sortBy?.direction === 'desc' ? -1 : 1)
        return (sortBy ? rows.toSorted((a, b) => order(a[sortBy.field], b[sortBy.field])) : rows).slice(offset, offset + limit) as any[]
      },
      count: async ({ model, where }) => (await find(model, where)).length,
      update: async ({ model, where, update }) => (where.length > 0 && (await change(model, where, update, 1))[0]) || null,
      updateMany: async ({ model, where, update }) => (await change(model, where, update)).length,
      delete: async ({ model, where }) => void (where.length > 0 && await change(model, where, null, 1)),
      deleteMany: async ({ model, where }) => (await change(model, where, null)).length,
      consumeOne: async ({ model, where }) => (await change(model, where, null, 1))[0] ?? null,
    }),
  })
}

/** An address gets at most this many links in the hour for which they work. */
const LINKS_MAX = 3

const equal = (field: string, value: string): Condition[] => [{ field, operator: 'eq', value }]

const linksOf = (operator: Operator, userId: string) => operator.room('auth').as(SERVER).query('rows', ['verification', equal('value', userId)])

const removeLink = (operator: Operator, identifier: unknown) => operator.room('auth').perform('change', ['verification', equal('identifier', String(identifier)), null])
  .catch((error) => (error.data === 'missing' ? undefined : Promise.reject(error)))

async function sendLink(operator: Operator, { user, url, token }: { user: { id: string, name: string, email: string }, url: string, token: string }) {
  const open = (await linksOf(operator, user.id)).filter(({ expiresAt }) => Date.parse(String(expiresAt)) > Date.now())
  if (open.findIndex(({ identifier }) => String(identifier).endsWith(token)) >= LINKS_MAX) return removeLink(operator, `reset-password:${token}`)
  const text = `Open this link to choose the password of the account ${user.name}:\n\n${url}\n\nIt works for an hour. If you did not ask for it, ignore this mail.`
  return sendMail({ to: user.email, subject: 'Choose your password', text })
}

const create = (operator: Operator) => betterAuth({
  baseURL, secret, database: roomAdapter(operator),
  // A request's own origin must not count: a link for a new password could then lead to any site.
  trustedOrigins: env('OTHER_SITES', '').split(',').filter(Boolean),
  // On the internet, this limits the guesses of passwords, and the mails that a stranger can cause.
  rateLimit: { enabled: baseURL.startsWith('https:') || process.env.NODE_ENV === 'production' },
  // Only the link for a new password confirms an address. A stranger who has signed up with it first then keeps no password.
  emailAndPassword: {
    enabled: true, requireEmailVerification: true, revokeSessionsOnPasswordReset: true,
    // The response does not wait for the mail, because its delay would reveal that an address has an account.
    sendResetPassword: async (link) => void sendLink(operator, link).catch((error) => console.error('a mail was not sent:', error)),
    async onPasswordReset({ user: { id } }) {
      await operator.room('auth').perform('change', ['user', equal('id', id), { emailVerified: true }])
      for (const { identifier } of await linksOf(operator, id)) await removeLink(operator, identifier)
    },
  },
  hooks: {
    before: createAuthMiddleware(async ({ path, body }) => {
      if (path === '/delete-user' && !body?.password) throw new APIError('BAD_REQUEST', { message: 'Enter your password.' })
      if (path !== '/sign-up/email') return
      if (body?.image || String(body?.email).length > 254) throw new APIError('BAD_REQUEST', { message: 'An account has no image, and an address has up to 254 characters.' })
      // This precedes the search for the address, so that the answer does not reveal whether that has an account.
      await operator.room('auth').perform('checkName', [String(body?.name).toWellFormed()]).catch(explain)
    }),
  },
  // better-auth would remove the password first, and a crash would then leave an account that its user cannot delete.
  user: { deleteUser: { enabled: true, beforeDelete: ({ id }) => operator.room('auth').perform('change', ['user', equal('id', id), null]) } },
  // Workspaces keep a copy of each member's name, and a link is the one way to a password.
  disabledPaths: ['/update-user', '/change-password', '/verify-email', '/send-verification-email'],
  plugins: [jwt({ disableSettingJwtHeader: true, jwt: { issuer: 'workspace', audience: 'workspace', definePayload: ({ user: { name, email } }) => ({ name, email }) } })],
})

const instances = new WeakMap<Operator, ReturnType<typeof create>>()

/** `asOperator` is the same object in all requests to a node. */
export function authOf(operator: Operator) {
  if (!instances.has(operator)) instances.set(operator, create(operator))
  return instances.get(operator)!
}
