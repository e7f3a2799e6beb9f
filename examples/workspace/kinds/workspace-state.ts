// The state of a workspace, and the changes that its mutations share.

import type { EffectOutcome, MutationContext } from 'conflux'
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
  /** The id of the effect that mails the member's latest digest. */
  digestEffect?: string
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
/** The bytes are in the store of server.ts. */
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
  /** The ids of each user's messages, and of the bot's replies to them. A user has an entry from joining until the erasure. */
  posts: Record<string, number[]>
  /** By the id of a pending message: the id of the effect that writes its text. */
  replyEffects: Record<number, string>
  files: Record<string, File>
  fileBytes: number
  /** The ids of the files that no message shows yet. Each has a timer with the same id. */
  uploads: string[]
  /** The users whose messages are being erased. */
  erasing: string[]
  questions: { day: number; count: number }
  payments: string[]
  proUntil: number
}

export type Question = { id: number; question: string }
type Digest = {
  to: string
  workspace: string
  slug: string
  channels: { channel: string; unread: number }[]
}
/** The mutations that timers and effects run. */
type Scheduled = {
  digest(call: Call): void
  eraseSome(call: Call): void
  expireUpload(call: Call, id: string): void
  replied(call: Call, outcome: EffectOutcome<string>, question: Question): void
}
/** The arguments of each kind of effect. server.ts has their functions. */
type EffectArguments = { reply: Question; digest: Digest; removeFile: { id: string } }
export type Call = MutationContext<State, Scheduled, EffectArguments>

/** The digest is sent at 08:00 UTC. */
const DIGEST_TIME = 8 * 3_600_000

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
  replyEffects: {},
  files: {},
  fileBytes: 0,
  uploads: [],
  erasing: [],
  questions: { day: 0, count: 0 },
  payments: [],
  proUntil: 0,
}

export function unreadOf({ channels }: Readonly<State>, { read }: Member) {
  return Object.keys(channels).map((channel) => ({
    channel,
    count: channels[channel].length,
    unread: channels[channel].length - (read[channel] ?? 0),
  }))
}

export function append(state: State, user: string, message: Omit<Message, 'id'>): number {
  const id = state.messages.length
  state.messages.push({ id, ...message })
  state.channels[message.channel].push(id)
  state.posts[user].push(id)
  return id
}

export function askBot({ state, elapsed, run }: Call, question: Question) {
  state.replyEffects[question.id] = run('reply', question, { done: 'replied', until: elapsed + 300_000 })
}

export function cancelReply({ state, cancel }: Call, id: number) {
  cancel(state.replyEffects[id])
  delete state.replyEffects[id]
}

export function scheduleDigest({ time, pending, schedule }: Call) {
  const day = Math.floor((time - DIGEST_TIME) / DAY) + 1
  const next = day * DAY + DIGEST_TIME
  // A digest that is overdue must not be postponed.
  if ((pending('digest')?.time ?? Infinity) > next) schedule('digest', next, 'digest')
}

/** A member has at most one open digest, so that `removeMember` can cancel it. */
export function sendDigest({ elapsed, run, cancel }: Call, member: Member, digest: Digest) {
  if (member.digestEffect) cancel(member.digestEffect)
  member.digestEffect = run('digest', digest, { until: elapsed + DAY / 2 })
}

export const uploadsOf = ({ uploads, files }: State, user: string) =>
  uploads.filter((id) => files[id].user === user)

/** Takes a file off the list of unsent images, and cancels its expiry. */
export function endUpload({ state, cancel }: Call, id: string) {
  state.uploads = state.uploads.filter((upload) => upload !== id)
  cancel(id)
}

export function removeFile(call: Call, id: string) {
  const { state, run } = call
  if (state.uploads.includes(id)) endUpload(call, id)
  state.fileBytes -= state.files[id].bytes
  delete state.files[id]
  run('removeFile', { id })
}

/** An admin or owner has seen the open invitations, so they end when one loses that rank. */
export function changeRole(state: State, user: string, role: Role) {
  if (RANKS[role] < RANKS[state.members[user].role]) state.invitations = []
  state.members[user].role = role
}

export function removeMember(call: Call, user: string) {
  const { state, cancel } = call
  const { digestEffect } = state.members[user]
  if (digestEffect) cancel(digestEffect)
  for (const id of uploadsOf(state, user)) removeFile(call, id)
  changeRole(state, user, 'member')
  delete state.members[user]

  const others = Object.values(state.members)
  if (others.length === 0) closeWorkspace(call)
  else ensureOwner(others)
}

/** The longest-standing admin, or else member, succeeds the last owner. */
function ensureOwner(members: Member[]) {
  if (members.some(({ role }) => role === 'owner')) return
  const oldestFirst = members.toSorted((a, b) => a.joinedAt - b.joinedAt)
  const successor = oldestFirst.find(({ role }) => role === 'admin') ?? oldestFirst[0]
  successor.role = 'owner'
}

/** A workspace without members erases all its messages, and then ends. */
function closeWorkspace(call: Call) {
  const { state, cancel } = call
  state.invitations = []
  state.isPublic = false
  cancel('digest')
  state.erasing = Object.keys(state.posts)
  scheduleErasure(call)
}

/** The timer is due at once. Other calls can run between two steps of an erasure. */
export function scheduleErasure({ state, time, schedule }: Call) {
  if (state.erasing.length > 0) schedule('erasure', time, 'eraseSome')
}

export function eraseMessage(call: Call, id: number) {
  const { state } = call
  const { channel, time, image } = state.messages[id]
  if (image) removeFile(call, image)
  if (id in state.replyEffects) cancelReply(call, id)
  state.messages[id] = { id, channel, time, kind: 'erased', name: '', text: '', image: null }
}
