import { token } from '../../../lib/session'

export const GET = async () => Response.json(await token(), { headers: { 'cache-control': 'no-store' } })
