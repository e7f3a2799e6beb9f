import { openNode } from '../node.js'
import { Words } from './words.js'

export const dynamic = 'force-dynamic'

export default async function Page() {
  const { node, url, token } = await openNode()
  return <Words url={url} token={token} initialState={await node.linearizableState()} />
}
