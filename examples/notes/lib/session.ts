// The sign-in, reduced to a cookie with a name. Anyone can claim any name, so replace `userName` by your own sign-in.
import { readFileSync } from 'node:fs'
import { connect } from 'conflux/users/http'
import { SignJWT } from 'jose'
import { cookies, headers } from 'next/headers'
import type * as app from '../backend/app'
import { NODES } from './nodes'

export const userName = async () => (await cookies()).get('user')?.value

/** Returns the token with which the nodes know the user, or `null` for a guest. */
export async function token() {
  const name = await userName()
  if (!name) return null
  return new SignJWT()
    .setProtectedHeader({ alg: 'HS256' })
    .setIssuer('notes')
    .setAudience('notes')
    .setSubject(name)
    .setExpirationTime('15m')
    .sign(readFileSync('token.key'))
}

/** Returns a client that asks the nodes as the visitor of the current request. */
export async function serverClient() {
  // The proxy in front of this server has appended the visitor's address.
  const address = (await headers()).get('x-forwarded-for')?.split(',').at(-1)
  return connect<typeof app>(NODES, { token, key: readFileSync('web.key', 'utf8'), address })
}
