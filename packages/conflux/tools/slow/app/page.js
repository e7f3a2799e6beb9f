import { openNode } from '../node.js'
import { Words } from './words.js'

export const dynamic = 'force-dynamic'

export default async function Page() {
  const { node, url } = await openNode()
  return <Words url={url} initialState={await node.linearizableState()} />
}
