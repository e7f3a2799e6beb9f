import { openNode } from '../../../node.js'

export async function POST(request) {
  const { node } = await openNode()
  await node.perform('append', [await request.text()])
  return Response.json(node.getState())
}
