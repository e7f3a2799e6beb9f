// Signs users in, and stores and serves the bytes of attachments. Each node runs this file in Node, with `--server server.ts`.

import { betterAuth } from 'better-auth'
import { jwt } from 'better-auth/plugins/jwt'
import { authServer } from 'conflux/better-auth'
import { directoryStore, signedLinks } from 'conflux/files'
import type { CheckedEffects, Context, Fetch, Routes } from 'conflux/server'
import type * as app from './app.ts'
import { FILE_BYTES_MAX, imageTypeOf, projectRoom } from './rules.ts'

type SignedIn = Context<typeof app> & { caller: string }
type Place = { room: ReturnType<typeof projectRoom>; id: number; file: string }

/** A file is put to /api/files/SLUG/KEY/ID/FILE. That path with /link at its end answers with the file's link. */
const FILES_PATH = /^\/api\/files\/([a-z0-9-]{2,30})\/([A-Z0-9]{2,6})\/(\d{1,15})\/([\w-]{1,100})(\/link)?$/
const refuse = (status: number, message: string) => new Response(message, { status })
const isRejection = (error: unknown) => Object(error).code === 'rejected'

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

export const effects: CheckedEffects<typeof app> = {
  erase: ({ file }) => store.remove(file),
}

/** Stores the bytes of a file that its user has attached. A repeat changes nothing. */
async function upload(request: Request, { caller, asUser, asOperator }: SignedIn, { room, id, file }: Place) {
  const { bytes, waitsFor } = await asUser.room(room).query('file', [id, file])
  if (waitsFor === undefined) return new Response(null, { status: 204 })
  if (waitsFor !== caller) return refuse(403, 'Another user has attached this file.')
  if (Number(request.headers.get('content-length')) !== bytes)
    return refuse(400, `The file has ${bytes} bytes.`)
  await store.write(file, request.body, bytes)
  try {
    await asOperator.room(room).perform('uploaded', [id, file])
  } catch (error) {
    // The file was detached during the upload, so its effect may have found nothing to erase.
    if (isRejection(error)) await store.remove(file)
    throw error
  }
  return new Response(null, { status: 204 })
}

async function link({ asUser }: SignedIn, { room, id, file }: Place) {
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
  const [, slug, key, id, file, isLink] = match
  if (request.method !== (isLink ? 'GET' : 'PUT')) return refuse(404, 'There is no such route.')
  if (context.caller === null) return refuse(401, 'Sign in first.')

  const place = { room: projectRoom(slug, key), id: Number(id), file }
  const response = isLink ? link(context, place) : upload(request, context, place)
  return response.catch((error) => {
    if (!isRejection(error)) throw error
    return refuse(403, error.message)
  })
}
