import { ConfluxError } from 'conflux/users/http'
import { notFound } from 'next/navigation'

/** Shows the page "not found" if a view has rejected the visitor. */
export function notFoundIfRejected(error: unknown): never {
  if (error instanceof ConfluxError && error.code === 'rejected') notFound()
  throw error
}
