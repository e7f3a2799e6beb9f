// Signs users in, and stores and serves the bytes of attachments. Each node runs this file in Node, with `--server server.ts`.

import { betterAuth } from 'better-auth'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'
import { directoryStore } from 'conflux/files'
import type { Context, Effects, Fetch, Routes } from 'conflux/server'
import type * as app from './app.ts'
import { FILE_BYTES_MAX, projectRoom } from './rules.ts'

type SignedIn = Context<typeof app> & { caller: string }
type Room = ReturnType<typeof projectRoom>

// All nodes must see the same directory. On several machines, use `s3Store`.
const store = directoryStore(process.env.FILES_DIRECTORY ?? 'files')
const PATH = /^\/api\/files\/([a-z0-9-]{2,30})\/([A-Z0-9]{2,6})\/(\d{1,15})(?:\/([\w-]{1,40}))?$/
const refuse = (status: number, message: string) => new Response(message, { status })

const { SITES, BETTER_AUTH_SECRET: secret } = process.env
if (!SITES || !secret)
  throw new Error(
    'set SITES to the addresses of the page, separated by commas, and BETTER_AUTH_SECRET to a random text',
  )
const auth = authServer((database) =>
  betterAuth({
    database,
    secret,
    baseURL: SITES.split(',')[0],
    trustedOrigins: SITES.split(','),
    emailAndPassword: { enabled: true },
    plugins: [
      jwt({
        disableSettingJwtHeader: true,
        jwt: { issuer: 'tracker', audience: 'tracker', definePayload: () => ({}) },
      }),
    ],
  }),
)

export const routes: Routes = {
  '/api/auth/': { bodyBytes: 8192 },
  '/api/files/': { bodyBytes: FILE_BYTES_MAX },
}
export const effects: Effects<typeof app> = { erase: ({ file }: { file: string }) => store.remove(file) }

async function upload(request: Request, { caller, asUser, asOperator }: SignedIn, room: Room, id: number) {
  const file = crypto.randomUUID()
  const name = new URL(request.url).searchParams.get('name')
  const bytes = Number(request.headers.get('content-length'))
  if (!name || name.length > 255) return refuse(400, 'A file needs a name of up to 255 characters.')
  if (!(bytes > 0)) return refuse(411, 'The file is empty.')
  // The id is recorded first, so that a crash leaves no bytes that the state does not know.
  await asOperator.room(room).perform('attach', [caller, id, file, { name, bytes }])
  try {
    await store.write(file, request.body, bytes)
  } catch (error) {
    await asUser.room(room).perform('detach', [id, file])
    throw error
  }
  // The file may have been detached during the upload. Its issue may also have moved, so this asks all projects.
  const uses = await asOperator.sql('select 1 from files where file = :file', { file })
  if (uses.length === 0) await store.remove(file)
  return Response.json({ file })
}

async function download({ asUser }: SignedIn, room: Room, id: number, file: string) {
  await asUser.room(room).query('file', [id, file])
  const body = await store.read(file)
  if (!body) return refuse(404, 'The upload has not finished.')
  return new Response(body, {
    headers: {
      'content-type': 'application/octet-stream',
      'content-disposition': 'attachment',
      'x-content-type-options': 'nosniff',
    },
  })
}

export const fetch: Fetch<typeof app> = async (request, context) => {
  const { pathname } = new URL(request.url)
  if (pathname.startsWith('/api/auth/')) return auth.fetch(request, context)
  const [, slug, key, id, file] = PATH.exec(pathname) ?? []
  if (!id || request.method !== (file ? 'GET' : 'POST')) return refuse(404, 'There is no such route.')
  if (context.caller === null) return refuse(401, 'Sign in first.')
  const room = projectRoom(slug, key)
  return (
    file ? download(context, room, Number(id), file) : upload(request, context, room, Number(id))
  ).catch((error) => (error.code === 'rejected' ? refuse(403, error.message) : Promise.reject(error)))
}
