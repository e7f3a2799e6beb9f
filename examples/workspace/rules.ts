// Names and limits that the kinds, the server and the page share.

export const DAY = 86_400_000
export const PAGE_SIZE = 50
export const TEXT_MAX = 4000
export const IMAGE_BYTES_MAX = 50_000_000
export const IMAGE_TYPES = ['image/png', 'image/jpeg', 'image/gif', 'image/webp']
export const WORKSPACES_MAX = 100
export const POSTS_A_MINUTE = 30
/** The limit of each workspace. The free one also binds each account, in all its free workspaces together. */
export const QUESTIONS_A_DAY = { free: 10, pro: 500 }
export const PRO_PRICE = { currency: 'usd', cents: 1200 }

/** The channel that a workspace can show on its public page. */
export const PUBLIC_CHANNEL = '#announcements'

/** Returns the lowest role that may post in a channel. */
export const roleToPost = (channel: string) => (channel === PUBLIC_CHANNEL ? 'admin' : 'member')

/** The caller as which server.ts reads private views. The id of every user contains a colon, so no user can have this one. */
export const SERVER = 'server'

/** `app` is the name that `--issuer` gives to better-auth. */
export const callerOf = (userId: string) => `app:${userId}`
export const accountRoom = (caller: string) => `account/${caller}` as const
export const workspaceRoom = (slug: string) => `workspace/${slug}` as const

export const isSlug = (text: unknown): text is string =>
  typeof text === 'string' && /^[a-z0-9][a-z0-9-]{1,29}$/.test(text)
/** Upper case turns ß into SS, so “Größe” gets the address `grosse`. */
export const slugOf = (name: string) =>
  nameKeyOf(name.toUpperCase())
    .replace(/[^a-z0-9]+/g, '-')
    .slice(0, 30)
    .replace(/^-|-$/g, '')

/** A channel's name is shown as it is, so it may use any alphabet. A letter has at most three marks. */
export const isChannelName = (text: string) =>
  text.length <= 30 && /^(?:[\p{L}\p{N}]\p{M}{0,3}-?){2,}$/u.test(text) && text === text.toLowerCase()
/** Other characters stay, so that `addChannel` refuses the name instead of creating a different one. */
export const channelNameOf = (typed: string) =>
  typed
    .normalize()
    .trim()
    .toLowerCase()
    .replace(/^#/, '')
    .replace(/[\s-]+/g, '-')

/** Names that differ only in their case or their accents count as the same. */
export const nameKeyOf = (name: string) =>
  name
    .normalize('NFD')
    .replace(/[\u0300-\u036f]/g, '')
    .toLowerCase()

/** Other alphabets have letters that look the same, and loose accents could be piled up. */
export const isUserName = (name: string) =>
  /^(?!bot$)[a-z0-9_ßæøœðþłđ]{2,20}$/.test(nameKeyOf(name)) && !/\p{M}/u.test(name.normalize())

/** Removes control characters other than tabs and line breaks. Each takes six characters in JSON, so a page of them would exceed the limit of a view. */
export const printable = (text: string) => text.replace(/[^\P{Cc}\t\n]/gu, '')
