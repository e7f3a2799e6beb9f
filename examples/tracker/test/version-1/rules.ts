// Names and limits that the container, the server and the page share.

export const DAY = 86_400_000
export const FILE_BYTES_MAX = 10_000_000
export const STATUSES = ['backlog', 'todo', 'doing', 'done'] as const
export const PRIORITIES = ['low', 'normal', 'high', 'urgent'] as const
/** Each role has the rights of the roles before it. */
export const ROLES = ['viewer', 'member', 'admin', 'owner'] as const
export const SLUG = /^[a-z0-9-]{2,30}$/
export const KEY = /^[A-Z][A-Z0-9]{1,5}$/

export type Status = (typeof STATUSES)[number]
export type Priority = (typeof PRIORITIES)[number]
export type Role = (typeof ROLES)[number]
export type Member = { name: string; role: Role }
export type Attachment = { name: string; bytes: number }

export const hasRights = (role: Role, needed: Role) => ROLES.indexOf(role) >= ROLES.indexOf(needed)
export const orgRoom = (slug: string) => `org/${slug}` as const
export const projectRoom = (slug: string, key: string) => `project/${slug}/${key}` as const
export const slugOf = (room: string | null) => room?.split('/')[1] ?? ''
export const keyOf = (room: string | null) => room?.split('/').slice(2).join('/') ?? ''
