// The container. Each note is a room with a Yjs document and its versions, its members, and the assistant's last reply.
import type { EffectOutcome, EffectProgress, MutationContext, ViewContext } from 'conflux'
import { type YjsState, yjsKind } from 'conflux/yjs/kind'

interface Reply {
  effect: string
  status: 'writing' | 'done' | 'stopped' | 'failed'
  parts: string[]
}

/** `derived` has the text of each paragraph. */
interface Note extends YjsState<string[]> {
  title: string
  members: string[]
  isPublic: boolean
  isDeleted: boolean
  reply: Reply | null
}

interface Scheduled {
  grew(call: Call, progress: EffectProgress<string>): void
  replied(call: Call, outcome: EffectOutcome): void
}

type Call = MutationContext<Note, Scheduled, { reply: { prompt: string } }>
type Viewer = ViewContext<Note>

const TEXT_LENGTH_MAX = 500
const MEMBERS_MAX = 50

const isMember = ({ state, caller }: Pick<Viewer | Call, 'state' | 'caller'>) =>
  caller !== null && state.members.includes(caller)

function requireMember(context: Viewer | Call) {
  if (!isMember(context)) context.reject('This note was deleted, or you are not a member of it.')
}

function requireText(call: Call, text: string) {
  if (typeof text !== 'string' || text.length > TEXT_LENGTH_MAX)
    call.reject(`Enter a text of at most ${TEXT_LENGTH_MAX} characters.`)
}

function stopReply({ state: { reply }, cancel }: Call) {
  if (reply?.status !== 'writing') return
  cancel(reply.effect)
  reply.status = 'stopped'
}

const text = yjsKind<Note>({ access: (context) => (isMember(context) ? 'write' : null) })

const initialState: Note = { title: '', members: [], isPublic: false, isDeleted: false, reply: null }

const note = {
  ...text,
  initialState,
  ended: (state: Note) => state.isDeleted,
  mutations: {
    ...text.mutations,
    create(call: Call, title: string) {
      const { state, caller } = call
      requireText(call, title)
      if (!caller?.startsWith('user:')) return call.reject('Sign in first.')
      if (state.members.length > 0 || state.isDeleted) call.reject('This note exists already.')
      state.title = title
      state.members = [caller]
    },
    invite(call: Call, name: string) {
      requireMember(call)
      requireText(call, name)
      if (call.state.members.length >= MEMBERS_MAX) call.reject('This note has enough members.')
      if (!call.state.members.includes(`user:${name}`)) call.state.members.push(`user:${name}`)
    },
    setPublic(call: Call, isPublic: boolean) {
      requireMember(call)
      call.state.isPublic = isPublic === true
    },
    remove(call: Call) {
      requireMember(call)
      stopReply(call)
      Object.assign(call.state, { members: [], isPublic: false, isDeleted: true })
    },
    ask(call: Call, prompt: string) {
      requireMember(call)
      requireText(call, prompt)
      stopReply(call)
      const effect = call.run('reply', { prompt }, { progress: 'grew', done: 'replied', attempts: 3 })
      call.state.reply = { effect, status: 'writing', parts: [] }
    },
    stop(call: Call) {
      requireMember(call)
      stopReply(call)
    },
  },
  internalMutations: {
    ...text.internalMutations,
    grew({ state: { reply } }: Call, { parts }: EffectProgress<string>) {
      if (reply === null) return
      // A call without parts begins an attempt, in which the model starts again.
      if (parts.length === 0) reply.parts = []
      else reply.parts.push(parts.join(''))
    },
    replied({ state: { reply } }: Call, { error }: EffectOutcome) {
      if (reply !== null) reply.status = error === undefined ? 'done' : 'failed'
    },
  },
  views: {
    ...text.views,
    details(viewer: Viewer) {
      requireMember(viewer)
      const { title, members, isPublic } = viewer.state
      return { title, members, isPublic }
    },
    reply(viewer: Viewer) {
      requireMember(viewer)
      return viewer.state.reply
    },
    published({ state, reject }: Viewer) {
      if (!state.isPublic) reject('This note is not public.')
      return { title: state.title, paragraphs: state.derived ?? [] }
    },
  },
}

export const rooms = { note }

export type Details = ReturnType<typeof note.views.details>
export type Published = ReturnType<typeof note.views.published>
