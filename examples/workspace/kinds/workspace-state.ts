// The state of a workspace, its reducer, and the changes that the reducer and the mutations are made of.

import type { Context, Effect } from 'conflux'
import { DAY, PUBLIC_CHANNEL } from '../rules.ts'

export type Role = 'owner' | 'admin' | 'member'
export const RANKS: Record<Role, number> = { member: 0, admin: 1, owner: 2 }
export type Member = {
  name: string
  email: string
  role: Role
  joinedAt: number
  /** By channel: how many of its messages the member has read. */
  read: Record<string, number>
}
export type Message = {
  id: number
  channel: string
  time: number
  kind: 'user' | 'bot' | 'pending' | 'erased'
  name: string
  text: string
  image: string | null
}
/** The bytes are in the store of server/files.ts. */
export type File = { user: string; type: string; bytes: number }
export type Invitation = { code: string; role: Role; until: number }

export type State = {
  /** Tells this workspace from an earlier or later one with the same slug. */
  id: string
  slug: string
  name: string
  isPublic: boolean
  members: Record<string, Member>
  invitations: Invitation[]
  here: string[]
  /** A message's id is its position. */
  messages: Message[]
  /** The ids of the messages in each channel. A channel's name starts with `#`, which makes it safe as a key. */
  channels: Record<string, number[]>
  /** The ids of each user's messages, and of the bot's replies to them. */
  posts: Record<string, number[]>
  files: Record<string, File>
  fileBytes: number
  /** The files that no message shows yet, oldest first. */
  uploads: { id: string; until: number }[]
  /** The users whose messages are being erased. */
  erasing: string[]
  questions: { day: number; count: number }
  payments: string[]
  proUntil: number
  digestAt: number | null
  /** `user` names the user whose erasure cancels the effect. */
  outbox: Record<string, Effect & { user?: string }>
}

export type Action =
  | {
      type: 'JOINED'
      user: string
      name: string
      email: string
      role: Role
      code?: string
      workspace?: { id: string; slug: string; name: string }
    }
  | { type: 'LEFT'; user: string }
  | { type: 'ROLE_SET'; user: string; role: Role }
  | { type: 'PAID'; payment: string }
  | { type: 'DIGESTED' }
  | { type: 'ERASING'; user: string }
  | { type: 'ERASED_SOME' }
  | { type: 'SENT'; effect: string }

type World = Pick<Context<State>, 'time' | 'elapsed' | 'index' | 'uuid'>

/** The digest is sent at 08:00 UTC. */
const DIGEST_TIME = 8 * 3_600_000
/** One action erases this many messages, so that other calls do not wait for long. */
const ERASED_AT_ONCE = 200

export const initialState: State = {
  id: '',
  slug: '',
  name: '',
  isPublic: false,
  members: {},
  invitations: [],
  here: [],
  messages: [],
  channels: { '#general': [], [PUBLIC_CHANNEL]: [] },
  posts: {},
  files: {},
  fileBytes: 0,
  uploads: [],
  erasing: [],
  questions: { day: 0, count: 0 },
  payments: [],
  proUntil: 0,
  digestAt: null,
  outbox: {},
}

export function unreadOf({ channels }: Readonly<State>, { read }: Member) {
  return Object.keys(channels).map((channel) => ({
    channel,
    count: channels[channel].length,
    unread: channels[channel].length - (read[channel] ?? 0),
  }))
}

export function append(state: State, user: string, message: Omit<Message, 'id'>): number {
  const id = state.messages.push({ id: state.messages.length, ...message }) - 1
  state.channels[message.channel].push(id)
  state.posts[user] ??= []
  state.posts[user].push(id)
  return id
}

export function removeFile(state: State, id: string, { uuid }: World) {
  state.fileBytes -= state.files[id].bytes
  delete state.files[id]
  state.uploads = state.uploads.filter((upload) => upload.id !== id)
  state.outbox[uuid()] = { run: 'removeFile', args: { id }, method: 'sent' }
}

/** An admin or owner has seen the open invitations, so they end when one loses that rank. */
function setRole(state: State, user: string, role: Role) {
  if (RANKS[role] < RANKS[state.members[user].role]) state.invitations = []
  state.members[user].role = role
}

/** The longest-standing admin, or else member, succeeds the last owner. A workspace without members is erased. */
function removeMember(state: State, user: string) {
  setRole(state, user, 'member')
  delete state.members[user]
  const others = Object.values(state.members).toSorted((a, b) => a.joinedAt - b.joinedAt)
  if (others.length === 0)
    Object.assign(state, {
      erasing: Object.keys(state.posts),
      invitations: [],
      isPublic: false,
      digestAt: null,
    })
  else if (!others.some(({ role }) => role === 'owner'))
    (others.find(({ role }) => role === 'admin') ?? others[0]).role = 'owner'
}

/** Adds the bot's empty reply to a channel, and opens the effect that writes its text. */
export function askBot(
  state: State,
  user: string,
  channel: string,
  question: string,
  { time, elapsed, uuid }: World,
) {
  const id = append(state, user, { channel, time, kind: 'pending', name: 'bot', text: '', image: null })
  state.outbox[uuid()] = {
    run: 'reply',
    args: { id, question },
    method: 'replied',
    until: elapsed + 300_000,
    user,
  }
}

export const nextDigestTime = (time: number) =>
  (Math.floor((time - DIGEST_TIME) / DAY) + 1) * DAY + DIGEST_TIME

/** A digest has only counts, so no mailbox keeps the text of a deleted account. */
function sendDigests(state: State, { elapsed, uuid }: World) {
  state.digestAt = null
  for (const [user, member] of Object.entries(state.members)) {
    const channels = unreadOf(state, member).filter(({ unread }) => unread > 0)
    const args = { to: member.email, workspace: state.name, slug: state.slug, channels }
    if (channels.length > 0)
      state.outbox[uuid()] = { run: 'digest', args, method: 'sent', until: elapsed + DAY / 2, user }
  }
}

function dropUploads(state: State, user: string, world: World) {
  for (const { id } of state.uploads.filter((upload) => state.files[upload.id].user === user))
    removeFile(state, id, world)
}

function beginErasure(state: State, user: string, world: World) {
  for (const [id, effect] of Object.entries(state.outbox)) if (effect.user === user) delete state.outbox[id]
  dropUploads(state, user, world)
  if (user in state.members) removeMember(state, user)
  if (user in state.posts && !state.erasing.includes(user)) state.erasing.push(user)
}

function eraseSome(state: State, world: World) {
  const [user] = state.erasing
  for (const id of state.posts[user].splice(-ERASED_AT_ONCE)) {
    const { channel, time, image } = state.messages[id]
    if (image) removeFile(state, image, world)
    state.messages[id] = { id, channel, time, kind: 'erased', name: '', text: '', image: null }
  }
  if (state.posts[user].length > 0) return
  delete state.posts[user]
  state.erasing.shift()
}

export function reduce(state: State, action: Action, world: World): void {
  switch (action.type) {
    case 'JOINED': {
      const { user, name, email, role, code, workspace } = action
      Object.assign(state, workspace)
      const read = Object.fromEntries(
        Object.keys(state.channels).map((channel) => [channel, state.channels[channel].length]),
      )
      state.members[user] = { name, email, role, joinedAt: world.index, read }
      state.invitations = state.invitations.filter((open) => open.code !== code)
      return
    }
    case 'LEFT':
      removeMember(state, action.user)
      return dropUploads(state, action.user, world)
    case 'ROLE_SET':
      return setRole(state, action.user, action.role)
    case 'PAID':
      state.payments.push(action.payment)
      state.proUntil = Math.max(state.proUntil, world.time) + 30 * DAY
      return
    case 'DIGESTED':
      return sendDigests(state, world)
    case 'ERASING':
      return beginErasure(state, action.user, world)
    case 'ERASED_SOME':
      return eraseSome(state, world)
    case 'SENT':
      delete state.outbox[action.effect]
  }
}
