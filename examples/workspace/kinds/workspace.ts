// The room `workspace/SLUG`: who may do and see what.

import type { Context, EffectOutcome, ViewContext } from 'conflux'
import { DAY, PAGE_SIZE, PUBLIC_CHANNEL, QUESTIONS_A_DAY, SERVER, TEXT_MAX, isSlug, workspaceRoom } from '../rules.ts'
import { type Action, type File, type Member, type Message, RANKS, type Role, type State, unreadOf } from './workspace-state.ts'

export { initialState, reduce } from './workspace-state.ts'

type Call = Context<State>
type Viewer = ViewContext<State>

const MEMBERS_MAX = 200
const CHANNELS_MAX = 50
const FILE_BYTES_MAX = { free: 500_000_000, pro: 50_000_000_000 }
/** One query searches this many messages. The page continues from `next`. */
const SEARCHED_AT_ONCE = 2000

const planOf = ({ state, time }: Call) => (time < state.proUntil ? 'pro' : 'free')

/** Returns the caller's membership, and rejects a caller below `role`. */
function allow({ state, caller, reject }: Pick<Call, 'state' | 'caller' | 'reject'>, role: Role = 'member'): Member & { user: string } {
  const member = caller === null ? undefined : state.members[caller]
  if (!member) return reject('You are not a member of this workspace.')
  return RANKS[member.role] >= RANKS[role] ? { ...member, user: caller! } : reject(`Only an ${role} may do that.`)
}

function checkedChannel({ state, reject }: Call | Viewer, channel: string): number[] {
  return typeof channel === 'string' && Object.hasOwn(state.channels, channel) ? state.channels[channel] : reject('There is no such channel.')
}

/** The name and the address come from the token, which better-auth has signed. */
function joining({ caller, claims, reject }: Call, role: Role): Action & { type: 'JOINED' } {
  if (!caller || typeof claims?.name !== 'string' || typeof claims.email !== 'string') return reject('Sign in first.')
  return { type: 'JOINED', user: caller, name: claims.name, email: claims.email, role }
}

export const methods = {
  create(call: Call, name: string): Action {
    const slug = call.room!.slice(workspaceRoom('').length)
    if (!isSlug(slug) || typeof name !== 'string' || !name.trim() || name.length > 40) return call.reject('A name has up to 40 characters, with at least two of a to z or 0 to 9.')
    if (call.state.slug) return call.reject('A workspace with that name exists.')
    return { ...joining(call, 'owner'), workspace: { slug, name: name.trim() } }
  },
  invite(call: Call, role: Role): Action {
    allow(call, role === 'member' ? 'admin' : 'owner')
    if (role !== 'member' && role !== 'admin') return call.reject('Invite a member or an admin.')
    return { type: 'INVITED', invitation: { code: call.uuid(), role, until: call.time + 7 * DAY } }
  },
  revoke(call: Call, code: string): Action | null {
    allow(call, 'admin')
    return call.state.invitations.some((open) => open.code === code) ? { type: 'REVOKED', code } : null
  },
  join(call: Call, code: string): Action | null {
    const { state, caller, time, reject } = call
    if (caller && caller in state.members) return null
    const invitation = state.invitations.find((open) => open.code === code && time < open.until)
    if (!invitation) return reject('This invitation has expired or has been used. Ask for a new one.')
    if (Object.keys(state.members).length >= MEMBERS_MAX) return reject('This workspace is full.')
    return { ...joining(call, invitation.role), code }
  },
  setRole(call: Call, user: string, role: Role): Action {
    if (allow(call, 'owner').user === user || typeof user !== 'string' || !Object.hasOwn(call.state.members, user)) return call.reject('Choose another member.')
    return typeof role === 'string' && Object.hasOwn(RANKS, role) ? { type: 'ROLE_SET', user, role } : call.reject('There is no such role.')
  },
  /** Members can remove themselves, and those of a lower rank. */
  remove(call: Call, user: string): Action {
    const own = allow(call)
    if (typeof user !== 'string' || !Object.hasOwn(call.state.members, user)) return call.reject('There is no such member.')
    return user === own.user || RANKS[own.role] > RANKS[call.state.members[user].role] ? { type: 'LEFT', user } : call.reject('You may not remove that member.')
  },
  setPublic(call: Call, isPublic: boolean): Action {
    allow(call, 'owner')
    return { type: 'PUBLISHED', isPublic: isPublic === true }
  },
  addChannel(call: Call, slug: string): Action {
    allow(call, 'admin')
    if (!isSlug(slug)) return call.reject('A channel’s name has 2 to 30 letters, digits or hyphens.')
    if (`#${slug}` in call.state.channels) return call.reject('That channel exists.')
    return Object.keys(call.state.channels).length < CHANNELS_MAX ? { type: 'CHANNEL_ADDED', channel: `#${slug}` } : call.reject(`A workspace has up to ${CHANNELS_MAX} channels.`)
  },
  post(call: Call, channel: string, text: string, image: string | null = null): Action {
    const { state, time, reject } = call
    const { user } = allow(call, channel === PUBLIC_CHANNEL ? 'admin' : 'member')
    checkedChannel(call, channel)
    if (typeof text !== 'string' || text.length > TEXT_MAX || !(text.trim() || image)) return reject(`A message has 1 to ${TEXT_MAX} characters.`)
    if (image !== null && !state.uploads.some(({ id }) => id === image && state.files[id].user === user)) return reject('Upload the image again.')
    const [asksBot, limit] = [/(^|\s)@bot\b/i.test(text), QUESTIONS_A_DAY[planOf(call)]]
    if (asksBot && state.questions.day === Math.floor(time / DAY) && state.questions.count >= limit) return reject(`On this plan, the bot answers ${limit} questions a day.`)
    return { type: 'POSTED', user, channel, text: text.trim(), image, asksBot }
  },
  markRead(call: Call, channel: string, count: number): Action | null {
    const { user, read } = allow(call)
    const isNew = Number.isInteger(count) && count <= checkedChannel(call, channel).length && count > (read[channel] ?? 0)
    return isNew ? { type: 'READ', user, channel, count } : null
  },
}

export const internal = {
  /** The server records a file before it stores the bytes, so that every stored file can be erased. */
  upload(call: Call, id: string, file: File): Action {
    allow({ state: call.state, reject: call.reject, caller: file.user })
    if (call.state.uploads.filter((upload) => call.state.files[upload.id].user === file.user).length >= 20) return call.reject('You have 20 unsent images. Try again tomorrow.')
    return call.state.fileBytes + file.bytes <= FILE_BYTES_MAX[planOf(call)] ? { type: 'UPLOADED', id, file } : call.reject('The storage of this plan is full.')
  },
  /** Stripe repeats an event for days, which is longer than the cluster remembers a request id. */
  paid({ state, reject }: Call, payment: string): Action | null {
    if (Object.keys(state.members).length === 0) return reject('The workspace is closed.')
    return state.payments.includes(payment) ? null : { type: 'PAID', payment }
  },
  replied: (_: Call, effect: string, { result }: EffectOutcome<string>): Action => ({ type: 'REPLIED', effect, text: result || 'I could not answer that. Please ask again.' }),
  listed: ({ state }: Call, effect: string, { error }: EffectOutcome): Action => (error ? { type: 'ERASING', user: state.outbox[effect].user! } : { type: 'SENT', effect }),
  sent: (_: Call, effect: string): Action => ({ type: 'SENT', effect }),
  erase: (_: Call, user: string): Action => ({ type: 'ERASING', user }),
  eraseSome: (): Action => ({ type: 'ERASED_SOME' }),
  expireUpload: (): Action => ({ type: 'UPLOAD_EXPIRED' }),
  digest: (): Action => ({ type: 'DIGESTED' }),
  presence: (_: Call, arrived: string[], left: string[]): Action => ({ type: 'MOVED', arrived, left }),
}

export const views = {
  summary(viewer: Viewer) {
    const { state } = viewer
    const member = allow(viewer)
    return { name: state.name, role: member.role, channels: unreadOf(state, member) }
  },
  members(viewer: Viewer) {
    allow(viewer)
    const { members, here } = viewer.state
    return Object.entries(members).map(([user, { name, role }]) => ({ user, name, role, isHere: here.includes(user) }))
  },
  settings(viewer: Viewer) {
    const { role } = allow(viewer)
    const { isPublic, proUntil, invitations } = viewer.state
    // Only those who could create an invitation see it.
    return { isPublic, proUntil, invitations: invitations.filter((open) => RANKS[role] > RANKS[open.role]) }
  },
  /** Pages count from a channel's first message, so new messages do not move them. */
  page(viewer: Viewer, channel: string, page: number): Message[] {
    allow(viewer)
    return checkedChannel(viewer, channel).slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE).map((id) => viewer.state.messages[id])
  },
  /** Returns the newest matches before the id `before`. */
  search(viewer: Viewer, text: string, before: number | null = null) {
    allow(viewer)
    const { messages } = viewer.state
    if (typeof text !== 'string' || !(before === null || Number.isInteger(before))) return viewer.reject('Search for a text.')
    const [wanted, found] = [text.toLowerCase(), [] as Message[]]
    let id = Math.min(before ?? Infinity, messages.length)
    for (const end = Math.max(0, id - SEARCHED_AT_ONCE); id > end && found.length < 20;) {
      if (messages[--id].text.toLowerCase().includes(wanted)) found.push(messages[id])
    }
    return { found, next: id > 0 ? id : null }
  },
  file(viewer: Viewer, id: string): File {
    allow(viewer)
    return Object.hasOwn(viewer.state.files, id) ? viewer.state.files[id] : viewer.reject('There is no such file.')
  },
  publicPage({ state, caller, reject }: Viewer) {
    if (caller !== SERVER || !state.isPublic) return reject('This workspace has no public page.')
    const messages = state.channels[PUBLIC_CHANNEL].slice(-20).map((id) => state.messages[id]).filter(({ text }) => text)
    return { name: state.name, members: Object.keys(state.members).length, messages }
  },
}

/** Signals are never stored. */
export const signals = {
  typing(viewer: Viewer, channel: string | null) {
    const { name } = allow(viewer)
    return channel !== null && checkedChannel(viewer, channel) ? { name, channel } : null
  },
  /** The effect `reply` publishes the text that it has so far. */
  reply: ({ reject }: Viewer): { id: number, text: string } => reject('Only the bot replies.'),
}

export const audience = ({ state, caller }: Viewer) => caller in state.members
export const effects = (state: State) => state.outbox
export const present = (state: State) => state.here
export const ended = ({ members, erasing, uploads }: State) => Object.keys(members).length === 0 && erasing.length === 0 && uploads.length === 0

/** A timer must differ from the one before, which the arguments ensure. */
export function wake({ erasing: [user], posts, uploads: [upload], digestAt }: State) {
  if (user) return { at: 0, method: 'eraseSome', args: [user, posts[user].length] }
  if (upload && upload.until < (digestAt ?? Infinity)) return { time: upload.until, method: 'expireUpload', args: [upload.id] }
  return digestAt === null ? null : { time: digestAt, method: 'digest' }
}
