// The room org/SLUG has an organisation's members and the names of its projects. Its selects read the issues of all those projects.
import type { BeforeMutationContext, MutationContext, ViewContext } from 'conflux'
import { checked, checkedTables } from 'conflux/checked'
import type { Page, Select } from 'conflux/users'
import * as v from 'valibot'
import {
  DAY,
  INVITATION_DAYS,
  KEY,
  type Member,
  type Priority,
  type Role,
  type Status,
  hasRights,
  isOrgRoom,
  projectRoom,
  slugOf,
} from '../rules.ts'

export type State = {
  name: string
  members: Record<string, Member>
  projects: Record<string, { name: string }>
  invitations: Record<string, Invitation>
}
type Invitation = { role: Role; expires: number }
type Call = MutationContext<State>
type Viewer = ViewContext<State>
export type Found = {
  key: string
  id: number
  title: string
  status: Status
  priority: Priority
  assignee: string | null
}

export const text = (max: number) =>
  v.pipe(
    v.string(),
    v.trim(),
    v.nonEmpty('Write some text.'),
    v.maxLength(max, `Write up to ${max} characters.`),
  )
const Grantable = v.picklist(['viewer', 'member', 'admin'])
const Key = v.pipe(
  v.string(),
  v.regex(KEY, 'A key has 2 to 6 capital letters or digits, and begins with a letter.'),
)

export function memberOf(org: State, user: string | null): Member | null {
  if (user === null) return null
  return Object.hasOwn(org.members, user) ? org.members[user] : null
}

/** Rejects the call or view unless the user has at least the role `needed` in the organisation. */
export function requireRole(
  context: Pick<Viewer, 'reject'>,
  org: State,
  user: string | null,
  needed: Role,
): Member {
  const member = memberOf(org, user)
  if (member === null) context.reject('You are not a member of this organisation.')
  if (!hasRights(member.role, needed)) context.reject(`That needs the role ${needed}.`)
  return member
}

/** Rejects the caller unless that user has at least this role. */
const enter = (context: Viewer, role: Role) => requireRole(context, context.state, context.caller, role)

export const initialState: State = { name: '', members: {}, projects: {}, invitations: {} }

export function beforeMutation(context: BeforeMutationContext<State>, name: string) {
  if (name !== 'create' && name !== 'join') enter(context, 'admin')
}

export const mutations = {
  create: checked([text(60), text(40)], (call: Call, orgName, userName) => {
    const { state, caller, room } = call
    if (caller === null) call.reject('Sign in first.')
    if (!isOrgRoom(room)) call.reject('An address has 2 to 30 small letters, digits or hyphens.')
    if (state.name !== '') call.reject('That address is taken.')
    state.name = orgName
    state.members[caller] = { name: userName, role: 'owner' }
  }),

  /** Returns the invitation's code. */
  invite: checked([Grantable], (call: Call, role) => {
    const code = call.uuid()
    call.state.invitations[code] = { role, expires: call.time + INVITATION_DAYS * DAY }
    return code
  }),

  revoke: checked([v.string()], (call: Call, code) => {
    delete call.state.invitations[code]
  }),

  join: checked([v.string(), text(40)], (call: Call, code, name) => {
    const { state, caller } = call
    if (caller === null) call.reject('Sign in first.')
    if (memberOf(state, caller) !== null) return
    if (!Object.hasOwn(state.invitations, code)) call.reject('That invitation is not valid.')
    const { role, expires } = state.invitations[code]
    if (expires <= call.time) call.reject('That invitation has expired.')
    delete state.invitations[code]
    state.members[caller] = { name, role }
  }),

  /** The role `null` removes the member. */
  setRole: checked([v.string(), v.nullable(Grantable)], (call: Call, user, role) => {
    const member = memberOf(call.state, user)
    if (member === null) call.reject('Choose a member.')
    if (member.role === 'owner') call.reject('Choose a member other than the owner.')
    if (member.role === role) return
    // An admin knows the codes of all open invitations, and could come back with one of them.
    if (member.role === 'admin') call.state.invitations = {}
    if (role === null) delete call.state.members[user]
    else member.role = role
  }),

  addProject: checked([Key, text(60)], (call: Call, key, name) => {
    if (Object.hasOwn(call.state.projects, key)) call.reject('That key is taken.')
    call.state.projects[key] = { name }
  }),
}

export const internalMutations = {
  importProject: checked([Key], (call: Call, key) => {
    if (call.state.name === '') call.reject('Create the organisation first.')
    call.state.projects[key] = { name: key }
  }),
}

export const views = {
  summary(viewer: Viewer) {
    const { role } = enter(viewer, 'viewer')
    const { name, members, projects } = viewer.state
    const invitations = hasRights(role, 'admin') ? viewer.state.invitations : {}
    return { name, members, projects, invitations, role }
  },
}

export const tables = checkedTables<State>()({
  orgs: { from: '', columns: { name: 'name' } },
  members: { from: 'members.$user', columns: { role: 'text' }, indexes: [['user']] },
  projects: { from: 'projects.$key' },
})

// These selects see all rooms, so their SQL reaches issues only through the prefix of the checked organisation.
const prefixOf = (viewer: Viewer) => projectRoom(slugOf(viewer.room), '')

const mine: Select<Found, [page: Page<Found>]> = {
  rooms: 'all',
  params(viewer, { limit, after }) {
    enter(viewer, 'viewer')
    return { prefix: prefixOf(viewer), limit, key: after?.key ?? '', id: after?.id ?? 0 }
  },
  sql: `select key, id, title, status, priority, assignee
        from projects join issues on issues.room = :prefix || key
        where projects.room = :room and assignee = :caller and status in ('backlog', 'todo', 'doing')
          and (key, id) > (:key, :id)
        order by key, id limit :limit`,
}

/** Words such as WEB-1 name an issue, which comes first. They are also searched, because UTF-8 has the same form. */
const search: Select<Found, [words: string]> = {
  rooms: 'all',
  params: checked([text(200)], (viewer: Viewer, words) => {
    enter(viewer, 'viewer')
    const [, key = '', id = 0] = /^(\w+)-(\d{1,15})$/.exec(words) ?? []
    return { prefix: prefixOf(viewer), words, key: key.toUpperCase(), id: Number(id) }
  }),
  sql: `select substr(room, length(:prefix) + 1) as key, id, title, status, priority, assignee
        from (select room, id, null as rank from issues where room = :prefix || :key and id = :id
              union all
              select room, id, rank
              from issues_text(words_in(:words, (select json_group_array(:prefix || key) from projects where room = :room)))
              where (room, id) != (:prefix || :key, :id)
              order by rank nulls first limit 30)
        join issues using (room, id)
        order by rank nulls first`,
}

export const selects = { mine, search }

// A version must never fall, so it stays at the one that running copies have. A new application does not need it.
export const version = 2
