// Signs users in, and stores and serves the bytes of attachments. Each node runs this file in Node, with `--server server.ts`.

import { betterAuth } from 'better-auth'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'
import { directoryStore, signedLinks } from 'conflux/files'
import type { Context, Effects, Fetch, Routes } from 'conflux/server'
import type * as app from './app.ts'
import type { EffectArguments } from './kinds/project.ts'
import { FILE_BYTES_MAX, imageTypeOf, projectRoom } from './rules.ts'

type SignedIn = Context<typeof app> & { caller: string }
type Room = ReturnType<typeof projectRoom>

/** A file is uploaded to /api/files/SLUG/KEY/ID, and /api/files/SLUG/KEY/ID/FILE/link answers with its link. */
const FILES_PATH = /^\/api\/files\/([a-z0-9-]{2,30})\/([A-Z0-9]{2,6})\/(\d{1,15})(?:\/([\w-]{1,40})\/link)?$/
const refuse = (status: number, message: string) => new Response(message, { status })

const { SITES, BETTER_AUTH_SECRET, LINK_SECRET, FILES_DIRECTORY = 'files', TOKEN_LIFE = '15m' } = process.env
if (!SITES) throw new Error('set SITES to the addresses of the page, separated by commas')
if (!BETTER_AUTH_SECRET) throw new Error('set BETTER_AUTH_SECRET to the output of `openssl rand -hex 32`')
if (!LINK_SECRET) throw new Error('set LINK_SECRET to the output of `openssl rand -hex 32`')

// All nodes must see the same directory. On several machines, use `s3Store`.
const store = directoryStore(FILES_DIRECTORY)
const links = signedLinks(store, { secret: LINK_SECRET })

const auth = authServer((database) =>
  betterAuth({
    database,
    secret: BETTER_AUTH_SECRET,
    baseURL: SITES.split(',')[0],
    trustedOrigins: SITES.split(','),
    emailAndPassword: { enabled: true },
    plugins: [
      jwt({
        disableSettingJwtHeader: true,
        jwt: {
          issuer: 'tracker',
          audience: 'tracker',
          expirationTime: TOKEN_LIFE,
          definePayload: () => ({}),
        },
      }),
    ],
  }),
)

export const routes: Routes = {
  '/api/auth/': { bodyBytes: 8192 },
  '/api/files/': { bodyBytes: FILE_BYTES_MAX },
}

export const effects: Effects<typeof app> = {
  erase: ({ file }: EffectArguments['erase']) => store.remove(file),
}

async function upload(request: Request, { caller, asUser, asOperator }: SignedIn, room: Room, id: number) {
  const file = crypto.randomUUID()
  const name = new URL(request.url).searchParams.get('name')
  const bytes = Number(request.headers.get('content-length'))
  if (!name) return refuse(400, 'A file needs a name.')
  if (name.length > 255) return refuse(400, 'The name of a file may have up to 255 characters.')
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

async function link({ asUser }: SignedIn, room: Room, id: number, file: string) {
  // The view rejects a user who may not read the issue.
  const { name } = await asUser.room(room).query('file', [id, file])
  return new Response(links.sign(file, { name, type: imageTypeOf(name) }))
}

export const fetch: Fetch<typeof app> = async (request, context) => {
  const { pathname } = new URL(request.url)
  if (pathname.startsWith('/api/auth/')) return auth.fetch(request, context)
  if (pathname.startsWith(links.path)) return links.fetch(request)

  const match = FILES_PATH.exec(pathname)
  if (match === null) return refuse(404, 'There is no such route.')
  const [, slug, key, id, file] = match
  if (request.method !== (file ? 'GET' : 'POST')) return refuse(404, 'There is no such route.')
  if (context.caller === null) return refuse(401, 'Sign in first.')

  const room = projectRoom(slug, key)
  const response = file ? link(context, room, Number(id), file) : upload(request, context, room, Number(id))
  return response.catch((error) => {
    if (error.code !== 'rejected') throw error
    return refuse(403, error.message)
  })
}
