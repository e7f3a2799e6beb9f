// The room `workspace/SLUG`: who may do and see what.

import type { EffectOutcome, ViewContext } from 'conflux'
import { checked, checkedTables } from 'conflux/checked'
import type { Select } from 'conflux/users'
import * as v from 'valibot'
import {
  DAY,
  PAGE_SIZE,
  POSTS_A_MINUTE,
  PUBLIC_CHANNEL,
  QUESTIONS_A_DAY,
  SERVER,
  TEXT_MAX,
  WORKSPACES_MAX,
  accountRoom,
  isChannelName,
  isSlug,
  printable,
  roleToPost,
  workspaceRoom,
} from '../rules.ts'
import {
  type Call,
  type File,
  type Member,
  type Message,
  type Question,
  RANKS,
  type Role,
  type State,
  append,
  askBot,
  cancelReply,
  changeRole,
  endUpload,
  eraseMessage,
  removeFile,
  removeMember,
  scheduleDigest,
  scheduleErasure,
  sendDigest,
  unreadOf,
  uploadsOf,
} from './workspace-state.ts'

export { invariant, sample } from './workspace-checks.ts'
export { initialState } from './workspace-state.ts'

type Viewer = ViewContext<State>

const MEMBERS_MAX = 200
const CHANNELS_MAX = 50
const INVITATIONS_MAX = 50
const UNSENT_IMAGES_MAX = 20
const FILE_BYTES_MAX = { free: 500_000_000, pro: 50_000_000_000 }
/** One query searches this many messages. The page continues from `next`. */
const SEARCHED_AT_ONCE = 2000
/** One call erases this many messages, so that its patch stays small and other calls do not wait for long. */
const ERASED_AT_ONCE = 200

// A schema then stops at its first finding, so a huge wrong argument costs little time.
v.setGlobalConfig({ abortEarly: true })

const WRONG_NAME = 'A name has up to 40 characters, with at least two of a to z or 0 to 9.'

const Count = v.pipe(v.number(), v.integer(), v.minValue(0))
const Name = v.pipe(
  v.string(),
  v.maxLength(40, WRONG_NAME),
  v.transform((text) => printable(text).replace(/\s+/g, ' ')),
  v.trim(),
  v.nonEmpty(WRONG_NAME),
)
const ChannelName = v.pipe(
  v.string(),
  v.check((text): boolean => isChannelName(text), 'A channel’s name has 2 to 30 letters, digits or hyphens.'),
)
const Text = v.pipe(
  v.string(),
  v.maxLength(TEXT_MAX, `A message has up to ${TEXT_MAX} characters.`),
  v.transform(printable),
  v.trim(),
)

const planOf = ({ state, time }: Call) => (time < state.proUntil ? 'pro' : 'free')

/** Returns the caller's membership, and rejects a caller below `role`. */
function allow(
  { state, caller, reject }: Pick<Call | Viewer, 'state' | 'caller' | 'reject'>,
  role: Role = 'member',
): Member & { user: string } {
  if (caller === null || !state.members[caller]) return reject('You are not a member of this workspace.')
  const member = state.members[caller]
  if (RANKS[member.role] < RANKS[role]) return reject(`Only an ${role} may do that.`)
  return { ...member, user: caller }
}

function checkedChannel({ state, reject }: Call | Viewer, channel: string): number[] {
  if (!Object.hasOwn(state.channels, channel)) return reject('There is no such channel.')
  return state.channels[channel]
}

/** The name and the address come from the token, which better-auth has signed. */
function addCaller(call: Call, role: Role): void {
  const { state, caller, claims, index, reject } = call
  if (!caller || typeof claims?.name !== 'string' || typeof claims.email !== 'string')
    return reject('Sign in first.')
  if (call.read(accountRoom(caller)).closedUntil !== null) reject('Your account is deleted.')
  if (!(caller in state.posts) && call.count('users', { user: caller }) >= WORKSPACES_MAX)
    reject(`An account can join ${WORKSPACES_MAX} workspaces in all.`)
  const read: Member['read'] = {}
  for (const [channel, ids] of Object.entries(state.channels)) read[channel] = ids.length
  state.members[caller] = { name: claims.name, email: claims.email, role, joinedAt: index, read }
  state.posts[caller] ??= []
}

/** The bot's replies count for the user who asked. */
function limitPosts({ state, time, reject }: Call, user: string) {
  const earlier = state.posts[user]?.at(-POSTS_A_MINUTE)
  if (earlier === undefined) return
  if (state.messages[earlier].time > time - 60_000)
    reject(`You can post ${POSTS_A_MINUTE} messages a minute. Wait a moment.`)
}

/** Counts a question to the bot, and rejects one that exceeds the plan's limit. */
function countQuestion(call: Call, user: string) {
  const { state, time } = call
  const plan = planOf(call)
  const limit = QUESTIONS_A_DAY[plan]
  const day = Math.floor(time / DAY)
  const count = state.questions.day === day ? state.questions.count + 1 : 1
  if (count > limit) call.reject(`On this plan, the bot answers ${limit} questions a day.`)
  if (plan === 'free') call.also(accountRoom(user), 'ask')
  state.questions = { day, count }
}

export const mutations = {
  create: checked([Name], (call: Call, name) => {
    const { state, room, uuid, reject } = call
    const slug = room.slice(workspaceRoom('').length)
    if (!isSlug(slug)) reject(WRONG_NAME)
    if (state.slug) reject('A workspace with that name exists.')
    state.id = uuid()
    state.slug = slug
    state.name = name
    addCaller(call, 'owner')
  }),
  join: checked([v.string()], (call: Call, code) => {
    const { state, caller, time, reject } = call
    if (caller && caller in state.members) return
    const invitation = state.invitations.find((open) => open.code === code && time < open.until)
    if (!invitation) return reject('This invitation has expired or has been used. Ask for a new one.')
    if (Object.keys(state.members).length >= MEMBERS_MAX) reject('This workspace is full.')
    addCaller(call, invitation.role)
    state.invitations = state.invitations.filter((open) => open.code !== code)
  }),
  setRole: checked([v.string(), v.picklist(['member', 'admin', 'owner'])], (call: Call, user, role) => {
    const { state, caller, reject } = call
    allow(call, 'owner')
    if (user === caller || !Object.hasOwn(state.members, user)) reject('Choose another member.')
    changeRole(state, user, role)
  }),
  /** Members can remove themselves, and those of a lower rank. */
  remove: checked([v.string()], (call: Call, user) => {
    const { state, caller, reject } = call
    const { role } = allow(call)
    if (!Object.hasOwn(state.members, user)) reject('There is no such member.')
    const outranks = RANKS[role] > RANKS[state.members[user].role]
    if (user !== caller && !outranks) reject('You may not remove that member.')
    removeMember(call, user)
  }),
  /** Returns the invitation's code. */
  invite: checked([v.picklist(['member', 'admin'])], (call: Call, role) => {
    allow(call, role === 'member' ? 'admin' : 'owner')
    const { invitations } = call.state
    const code = call.uuid()
    invitations.push({ code, role, until: call.time + 7 * DAY })
    if (invitations.length > INVITATIONS_MAX) invitations.shift()
    return code
  }),
  revoke: checked([v.string()], (call: Call, code) => {
    allow(call, 'admin')
    call.state.invitations = call.state.invitations.filter((open) => open.code !== code)
  }),
  setPublic: checked([v.boolean()], (call: Call, isPublic) => {
    allow(call, 'owner')
    call.state.isPublic = isPublic
  }),
  addChannel: checked([ChannelName], (call: Call, name) => {
    allow(call, 'admin')
    const { channels } = call.state
    if (`#${name}` in channels) call.reject('That channel exists.')
    if (Object.keys(channels).length >= CHANNELS_MAX)
      call.reject(`A workspace has up to ${CHANNELS_MAX} channels.`)
    channels[`#${name}`] = []
  }),
  post: checked([v.string(), Text, v.nullish(v.string(), null)], (call: Call, channel, text, image) => {
    const { state, time } = call
    const { user, name } = allow(call, roleToPost(channel))
    checkedChannel(call, channel)
    if (!text && !image) call.reject('Write a message first.')
    if (image !== null) {
      if (!uploadsOf(state, user).includes(image)) call.reject('Upload the image again.')
      endUpload(call, image)
    }
    limitPosts(call, user)

    append(state, user, { channel, time, kind: 'user', name, text, image })
    if (/(^|\s)@bot\b/i.test(text)) {
      countQuestion(call, user)
      const id = append(state, user, { channel, time, kind: 'pending', name: 'bot', text: '', image: null })
      askBot(call, { id, question: text })
    }
    state.members[user].read[channel] = state.channels[channel].length
    scheduleDigest(call)
  }),
  /** Removes an image that its user has uploaded and not sent. */
  discard: checked([v.string()], (call: Call, image) => {
    if (uploadsOf(call.state, allow(call).user).includes(image)) removeFile(call, image)
  }),
  markRead: checked([v.string(), Count], (call: Call, channel, count) => {
    const { user } = allow(call)
    if (count > checkedChannel(call, channel).length) return
    const { read } = call.state.members[user]
    if (count > (read[channel] ?? 0)) read[channel] = count
  }),
}

export const internalMutations = {
  /** The server records a file before it stores the bytes, so that every stored file can be erased. */
  upload(call: Call, id: string, file: File) {
    const { state, time, schedule, reject } = call
    allow({ state, reject, caller: file.user })
    if (uploadsOf(state, file.user).length >= UNSENT_IMAGES_MAX)
      reject(`You have ${UNSENT_IMAGES_MAX} unsent images. Try again tomorrow.`)
    if (state.fileBytes + file.bytes > FILE_BYTES_MAX[planOf(call)])
      reject('The storage of this plan is full.')
    state.files[id] = file
    state.fileBytes += file.bytes
    state.uploads.push(id)
    schedule(id, time + DAY, 'expireUpload', [id])
  },
  expireUpload(call: Call, id: string) {
    if (call.state.uploads.includes(id)) removeFile(call, id)
  },
  replied({ state }: Call, { result }: EffectOutcome<string>, { id }: Question) {
    delete state.replyEffects[id]
    const message = state.messages[id]
    const text = printable(result ?? '').slice(0, TEXT_MAX)
    message.kind = 'bot'
    message.text = text.toWellFormed() || 'I could not answer that. Please ask again.'
  },
  presence({ state }: Call, arrived: string[], left: string[]) {
    state.here = state.here.filter((user) => !left.includes(user))
    state.here.push(...arrived)
  },
  /** Stripe repeats an event for days, which is longer than the cluster remembers a request id. */
  paid({ state, time, reject }: Call, payment: string, workspace: string) {
    // A stranger may have taken the slug since the payment began.
    if (state.id !== workspace || Object.keys(state.members).length === 0) reject('The workspace is closed.')
    if (state.payments.includes(payment)) return
    state.payments.push(payment)
    state.proUntil = Math.max(state.proUntil, time) + 30 * DAY
  },
  /** A digest has only counts, so no mailbox keeps the text of a deleted account. */
  digest(call: Call) {
    const { state } = call
    for (const member of Object.values(state.members)) {
      const channels = unreadOf(state, member)
        .filter(({ unread }) => unread > 0)
        .map(({ channel, unread }) => ({ channel, unread }))
      if (channels.length === 0) continue
      sendDigest(call, member, { to: member.email, workspace: state.name, slug: state.slug, channels })
    }
  },
  erase(call: Call, user: string) {
    const { state } = call
    if (user in state.members) removeMember(call, user)
    if (user in state.posts && !state.erasing.includes(user)) state.erasing.push(user)
    // The user's questions must not reach the model while the messages wait for their erasure.
    for (const id of Object.keys(state.replyEffects).map(Number)) {
      if (state.posts[user]?.includes(id)) cancelReply(call, id)
    }
    scheduleErasure(call)
  },
  eraseSome(call: Call) {
    const { posts, erasing } = call.state
    const [user] = erasing
    const ids = posts[user].splice(-ERASED_AT_ONCE)
    for (const id of ids) eraseMessage(call, id)
    if (posts[user].length === 0) {
      delete posts[user]
      erasing.shift()
    }
    scheduleErasure(call)
  },
}

export const views = {
  summary(viewer: Viewer) {
    const { state } = viewer
    const member = allow(viewer)
    return { id: state.id, name: state.name, role: member.role, channels: unreadOf(state, member) }
  },
  members(viewer: Viewer) {
    allow(viewer)
    const { members, here } = viewer.state
    return Object.entries(members).map(([user, { name, role }]) => ({
      user,
      name,
      role,
      isHere: here.includes(user),
    }))
  },
  settings(viewer: Viewer) {
    const { role } = allow(viewer)
    const { isPublic, proUntil, invitations } = viewer.state
    // Only those who could create an invitation see it.
    return { isPublic, proUntil, invitations: invitations.filter((open) => RANKS[role] > RANKS[open.role]) }
  },
  /** Pages count from a channel's first message, so new messages do not move them. */
  page: checked([v.string(), Count], (viewer: Viewer, channel, page): Message[] => {
    allow(viewer)
    return checkedChannel(viewer, channel)
      .slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)
      .map((id) => viewer.state.messages[id])
  }),
  /** Returns the newest matches before the id `before`. */
  search: checked([v.string(), v.nullish(Count)], (viewer: Viewer, text, before) => {
    allow(viewer)
    const { messages } = viewer.state
    const wanted = text.toLowerCase()
    const found = [] as Message[]
    let id = Math.min(before ?? Infinity, messages.length)
    for (const end = Math.max(0, id - SEARCHED_AT_ONCE); id > end && found.length < 20;) {
      if (messages[--id].text.toLowerCase().includes(wanted)) found.push(messages[id])
    }
    return { found, next: id > 0 ? id : null }
  }),
  file: checked([v.string()], (viewer: Viewer, id): File => {
    allow(viewer)
    return Object.hasOwn(viewer.state.files, id)
      ? viewer.state.files[id]
      : viewer.reject('There is no such file.')
  }),
  publicPage({ state, caller, reject }: Viewer) {
    if (caller !== SERVER || !state.isPublic) return reject('This workspace has no public page.')
    const messages = state.channels[PUBLIC_CHANNEL]
      .slice(-20)
      .map((id) => state.messages[id])
      .filter(({ text }) => text)
    return { name: state.name, members: Object.keys(state.members).length, messages }
  },
}

export const tables = checkedTables<State>()({
  // A user who has left keeps the row, because the workspace still has that user's messages.
  users: { from: 'posts.$user', columns: { slug: 'roomId' }, indexes: [['user']] },
  members: { from: 'members.$user' },
})

const myWorkspaces: Select<{ slug: string; isMember: 0 | 1 }> = {
  rooms: 'all',
  public: true,
  sql: `select slug, members.user is not null as isMember from users left join members using (room, user)
        where user = :caller order by slug`,
}

export const selects = { myWorkspaces }

/** Signals are never stored. */
export const signals = {
  typing: checked([v.nullable(v.string())], (viewer: Viewer, channel) => {
    const { name } = allow(viewer)
    return channel !== null && checkedChannel(viewer, channel) ? { name, channel } : null
  }),
  /** The effect `reply` publishes the text that it has so far. */
  reply: ({ reject }: Viewer): { id: number; text: string } => reject('Only the bot replies.'),
}

export const audience = ({ state, caller }: Viewer) => caller in state.members
export const present = (state: State) => state.here
export const ended = ({ members, erasing, uploads }: State) =>
  Object.keys(members).length === 0 && erasing.length === 0 && uploads.length === 0

// In version 4, only a user who had posted had an entry in `posts`. A new application needs neither of these exports.
export const version = 5
export function migrate(state: State): State {
  const empty = Object.keys(state.members).map((user) => [user, []])
  return { ...state, posts: { ...Object.fromEntries(empty), ...state.posts } }
}
