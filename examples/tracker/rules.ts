// Names and limits that the container, the server and the page share.

export const DAY = 86_400_000
export const INVITATION_DAYS = 7
export const FILE_BYTES_MAX = 10_000_000
export const STATUSES = ['backlog', 'todo', 'doing', 'done'] as const
export const PRIORITIES = ['low', 'normal', 'high', 'urgent'] as const
/** Each role has the rights of the roles before it. */
export const ROLES = ['viewer', 'member', 'admin', 'owner'] as const
export const KEY = /^[A-Z][A-Z0-9]{1,5}$/

export type Status = (typeof STATUSES)[number]
export type Priority = (typeof PRIORITIES)[number]
export type Role = (typeof ROLES)[number]
export type Member = { name: string; role: Role }
/** `waitsFor` is the user who has yet to upload the bytes. */
export type Attachment = { name: string; bytes: number; waitsFor?: string }

export const hasRights = (role: Role, needed: Role) => ROLES.indexOf(role) >= ROLES.indexOf(needed)
export const orgRoom = (slug: string) => `org/${slug}` as const
export const isOrgRoom = (room: string) => /^org\/[a-z0-9-]{2,30}$/.test(room)
export const projectRoom = (slug: string, key: string) => `project/${slug}/${key}` as const
export const slugOf = (room: string) => room.split('/')[1] ?? ''
export const keyOf = (room: string) => room.split('/').slice(2).join('/')

/** A page chooses the id of a new file. It must begin with this, so that it cannot name a file of another issue. */
export const filePrefixOf = (room: string, id: number) => `${slugOf(room)}_${keyOf(room)}_${id}_`
export const filePathOf = (room: string, id: number, file: string) =>
  `/api/files/${slugOf(room)}/${keyOf(room)}/${id}/${file}`

/** Returns the media type of an attachment that the page shows as an image, or `undefined` for any other file. */
export function imageTypeOf(name: string): string | undefined {
  const extension = /\.(png|jpe?g|gif|webp)$/.exec(name.toLowerCase())?.[1]
  if (extension === undefined) return undefined
  return extension === 'jpg' ? 'image/jpeg' : `image/${extension}`
}
