import { notFound } from 'next/navigation'
import { NOTE_ID } from '../../../lib/nodes'
import { notFoundIfRejected } from '../../../lib/not-found'
import { serverClient } from '../../../lib/session'
import { PublicNote } from './PublicNote'

export default async function Page({ params }: { params: Promise<{ id: string }> }) {
  const { id } = await params
  if (!NOTE_ID.test(id)) notFound()
  const client = await serverClient()
  const initial = await client.room(`note/${id}`).query('published').catch(notFoundIfRejected)
  return <PublicNote id={id} initial={initial} />
}
