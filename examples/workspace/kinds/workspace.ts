// The room `workspace/SLUG`: who may do and see what.

import type { Context, EffectOutcome, MutationContext, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import * as v from 'valibot'
import {
  DAY,
  PAGE_SIZE,
  POSTS_A_MINUTE,
  PUBLIC_CHANNEL,
  QUESTIONS_A_DAY,
  SERVER,
  TEXT_MAX,
  accountRoom,
  isSlug,
  printable,
  workspaceRoom,
} from '../rules.ts'
import { obstacle } from './account.ts'
import {
  type Action,
  type File,
  type Member,
  type Message,
  RANKS,
  type Role,
  type State,
  append,
  askBot,
  nextDigestTime,
  removeFile,
  unreadOf,
} from './workspace-state.ts'

export { initialState, reduce } from './workspace-state.ts'

type Call = Context<State>
/** The context of a mutation, whose `state` is a draft. */
type Change = MutationContext<State>
type Viewer = ViewContext<State>

const MEMBERS_MAX = 200
const CHANNELS_MAX = 50
const INVITATIONS_MAX = 50
const UNSENT_IMAGES_MAX = 20
const FILE_BYTES_MAX = { free: 500_000_000, pro: 50_000_000_000 }
/** One query searches this many messages. The page continues from `next`. */
const SEARCHED_AT_ONCE = 2000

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
const Slug = v.pipe(
  v.string(),
  v.check((text): boolean => isSlug(text), 'A channel’s name has 2 to 30 letters, digits or hyphens.'),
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
  { state, caller, reject }: Pick<Call, 'state' | 'caller' | 'reject'>,
  role: Role = 'member',
): Member & { user: string } {
  const member = caller === null ? undefined : state.members[caller]
  if (!member) return reject('You are not a member of this workspace.')
  return RANKS[member.role] >= RANKS[role]
    ? { ...member, user: caller! }
    : reject(`Only an ${role} may do that.`)
}

function checkedChannel({ state, reject }: Call | Viewer, channel: string): number[] {
  return Object.hasOwn(state.channels, channel)
    ? state.channels[channel]
    : reject('There is no such channel.')
}

/** The name and the address come from the token, which better-auth has signed. */
function joining(
  { caller, claims, reject, also }: Call,
  slug: string,
  role: Role,
): Action & { type: 'JOINED' } {
  if (!caller || typeof claims?.name !== 'string' || typeof claims.email !== 'string')
    return reject('Sign in first.')
  also(accountRoom(caller), 'setMember', [slug, true])
  return { type: 'JOINED', user: caller, name: claims.name, email: claims.email, role }
}

/** Returns the ids of the images that a user has uploaded, and not yet sent. */
const unsentImages = ({ uploads, files }: State, user: string) =>
  uploads.map(({ id }) => id).filter((id) => files[id].user === user)

/** The bot's replies count for the user who asked. */
function limitPosts({ state, time, reject }: Change, user: string) {
  const earlier = state.posts[user]?.at(-POSTS_A_MINUTE)
  if (earlier === undefined) return
  if (state.messages[earlier].time > time - 60_000)
    reject(`You can post ${POSTS_A_MINUTE} messages a minute. Wait a moment.`)
}

/** Counts a question to the bot, and rejects one that exceeds the plan's limit. */
function countQuestion(call: Change, user: string) {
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
  /** Returns the invitation's code. */
  invite: checked([v.picklist(['member', 'admin'])], (call: Change, role) => {
    allow(call, role === 'member' ? 'admin' : 'owner')
    const { invitations } = call.state
    const code = call.uuid()
    invitations.push({ code, role, until: call.time + 7 * DAY })
    if (invitations.length > INVITATIONS_MAX) invitations.shift()
    return code
  }),
  revoke: checked([v.string()], (call: Change, code) => {
    allow(call, 'admin')
    call.state.invitations = call.state.invitations.filter((open) => open.code !== code)
  }),
  setPublic: checked([v.boolean()], (call: Change, isPublic) => {
    allow(call, 'owner')
    call.state.isPublic = isPublic
  }),
  addChannel: checked([Slug], (call: Change, slug) => {
    allow(call, 'admin')
    const { channels } = call.state
    if (`#${slug}` in channels) call.reject('That channel exists.')
    if (Object.keys(channels).length >= CHANNELS_MAX)
      call.reject(`A workspace has up to ${CHANNELS_MAX} channels.`)
    channels[`#${slug}`] = []
  }),
  post: checked([v.string(), Text, v.nullish(v.string(), null)], (call: Change, channel, text, image) => {
    const { state, time } = call
    const { user, name } = allow(call, channel === PUBLIC_CHANNEL ? 'admin' : 'member')
    checkedChannel(call, channel)
    if (!text && !image) call.reject('Write a message first.')
    if (image !== null) {
      if (!unsentImages(state, user).includes(image)) call.reject('Upload the image again.')
      state.uploads = state.uploads.filter(({ id }) => id !== image)
    }
    limitPosts(call, user)

    append(state, user, { channel, time, kind: 'user', name, text, image })
    if (/(^|\s)@bot\b/i.test(text)) {
      countQuestion(call, user)
      askBot(state, user, channel, text, call)
    }
    state.members[user].read[channel] = state.channels[channel].length
    state.digestAt ??= nextDigestTime(time)
  }),
  markRead: checked([v.string(), Count], (call: Change, channel, count) => {
    const { user } = allow(call)
    if (count > checkedChannel(call, channel).length) return
    const { read } = call.state.members[user]
    if (count > (read[channel] ?? 0)) read[channel] = count
  }),
}

export const internalMutations = {
  /** The server records a file before it stores the bytes, so that every stored file can be erased. */
  upload(call: Change, id: string, file: File) {
    const { state, time, reject } = call
    allow({ state, reject, caller: file.user })
    if (unsentImages(state, file.user).length >= UNSENT_IMAGES_MAX)
      reject(`You have ${UNSENT_IMAGES_MAX} unsent images. Try again tomorrow.`)
    if (state.fileBytes + file.bytes > FILE_BYTES_MAX[planOf(call)])
      reject('The storage of this plan is full.')
    state.files[id] = file
    state.fileBytes += file.bytes
    state.uploads.push({ id, until: time + DAY })
  },
  expireUpload(call: Change, id: string) {
    if (call.state.uploads.some((upload) => upload.id === id)) removeFile(call.state, id, call)
  },
  replied({ state }: Change, effect: string, { result }: EffectOutcome<string>) {
    const { id } = state.outbox[effect].args as { id: number }
    delete state.outbox[effect]
    const message = state.messages[id]
    if (message.kind !== 'pending') return
    const text = printable(result ?? '').slice(0, TEXT_MAX)
    message.kind = 'bot'
    message.text = text.toWellFormed() || 'I could not answer that. Please ask again.'
  },
  presence({ state }: Change, arrived: string[], left: string[]) {
    state.here = state.here.filter((user) => !left.includes(user))
    state.here.push(...arrived)
  },
}

// The remaining calls are methods, whose actions the reducer applies. The log should say who has joined, left, got a role or paid, and a
// mutation would log only the changed fields. An erasure or a digest changes hundreds of items, which a mutation would log one by one.
export const methods = {
  create: checked([Name], (call: Call, name): Action => {
    const slug = call.room!.slice(workspaceRoom('').length)
    if (!isSlug(slug)) return call.reject(WRONG_NAME)
    if (call.state.slug) return call.reject('A workspace with that name exists.')
    return { ...joining(call, slug, 'owner'), workspace: { id: call.uuid(), slug, name } }
  }),
  join: checked([v.string()], (call: Call, code): Action | null => {
    const { state, caller, time, reject } = call
    if (caller && caller in state.members) return null
    const invitation = state.invitations.find((open) => open.code === code && time < open.until)
    if (!invitation) return reject('This invitation has expired or has been used. Ask for a new one.')
    if (Object.keys(state.members).length >= MEMBERS_MAX) return reject('This workspace is full.')
    return { ...joining(call, state.slug, invitation.role), code }
  }),
  setRole: checked(
    [v.string(), v.picklist(['member', 'admin', 'owner'])],
    (call: Call, user, role): Action => {
      if (allow(call, 'owner').user === user || !Object.hasOwn(call.state.members, user))
        return call.reject('Choose another member.')
      return { type: 'ROLE_SET', user, role }
    },
  ),
  /** Members can remove themselves, and those of a lower rank. */
  remove: checked([v.string()], (call: Call, user): Action => {
    const own = allow(call)
    if (!Object.hasOwn(call.state.members, user)) return call.reject('There is no such member.')
    if (user !== own.user && RANKS[own.role] <= RANKS[call.state.members[user].role])
      return call.reject('You may not remove that member.')
    call.also(accountRoom(user), 'setMember', [call.state.slug, false])
    return { type: 'LEFT', user }
  }),
}

export const internal = {
  /** Stripe repeats an event for days, which is longer than the cluster remembers a request id. */
  paid({ state, reject }: Call, payment: string, workspace: string): Action | null {
    // A stranger may have taken the slug since the payment began.
    if (state.id !== workspace || Object.keys(state.members).length === 0)
      return reject('The workspace is closed.')
    return state.payments.includes(payment) ? null : { type: 'PAID', payment }
  },
  /** Version 0.1.11 of this application changed accounts by effects. One that is open during the upgrade fails, and ends here. */
  listed({ state, read, also }: Call, effect: string): Action {
    const user = state.outbox[effect].user!
    if (obstacle(read(accountRoom(user)), state.slug) !== null) return { type: 'ERASING', user }
    also(accountRoom(user), 'setMember', [state.slug, user in state.members])
    return { type: 'SENT', effect }
  },
  sent: (_: Call, effect: string): Action => ({ type: 'SENT', effect }),
  erase: (_: Call, user: string): Action => ({ type: 'ERASING', user }),
  eraseSome: (): Action => ({ type: 'ERASED_SOME' }),
  digest: (): Action => ({ type: 'DIGESTED' }),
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
export const effects = (state: State) => state.outbox
export const present = (state: State) => state.here
export const ended = ({ members, erasing, uploads }: State) =>
  Object.keys(members).length === 0 && erasing.length === 0 && uploads.length === 0

/** A timer must differ from the one before, which the arguments ensure. */
export function wake({ erasing: [user], posts, uploads: [upload], digestAt }: State) {
  if (user) return { at: 0, method: 'eraseSome', args: [user, posts[user].length] }
  if (upload && upload.until < (digestAt ?? Infinity))
    return { time: upload.until, method: 'expireUpload', args: [upload.id] }
  return digestAt === null ? null : { time: digestAt, method: 'digest' }
}
