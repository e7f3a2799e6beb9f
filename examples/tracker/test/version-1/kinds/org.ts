// The room org/SLUG has an organisation's members and the names of its projects. Its selects read the issues of all those projects.
import type { Context, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import type { Page, Select } from 'conflux/users'
import * as v from 'valibot'
import {
  KEY,
  SLUG,
  type Member,
  type Priority,
  type Role,
  type Status,
  hasRights,
  orgRoom,
  slugOf,
} from '../rules.ts'

export type State = {
  name: string
  members: Record<string, Member>
  projects: Record<string, { name: string }>
  invitations: Record<string, Role>
}
type Action =
  | { type: 'MEMBER'; user: string; member: Member | null; orgName?: string; code?: string }
  | { type: 'INVITED'; code: string; role: Role }
  | { type: 'PROJECT'; key: string; name: string }
type Call = Context<State>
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
const [Grantable, Key] = [
  v.picklist(['viewer', 'member', 'admin']),
  v.pipe(v.string(), v.regex(KEY, 'A key has 2 to 6 capital letters or digits.')),
]
export const memberOf = ({ members }: State, user: string | null) =>
  user !== null && Object.hasOwn(members, user) ? members[user] : null
export function allow(
  c: { caller: string | null; reject(message: string): never },
  org: State,
  needed: Role,
) {
  const { role } = memberOf(org, c.caller) ?? c.reject('You are not a member of this organisation.')
  return hasRights(role, needed) ? role : c.reject(`That needs the role ${needed}.`)
}

export const initialState: State = { name: '', members: {}, projects: {}, invitations: {} }
export const methods = {
  create: checked([text(60), text(40)], (c: Call, orgName, name): Action => {
    if (!c.caller || !SLUG.test(slugOf(c.room)) || c.room !== orgRoom(slugOf(c.room)))
      return c.reject('An address has 2 to 30 small letters, digits or hyphens.')
    return c.state.name
      ? c.reject('That address is taken.')
      : { type: 'MEMBER', orgName, user: c.caller, member: { name, role: 'owner' } }
  }),
  invite: checked(
    [Grantable],
    (c: Call, role): Action => allow(c, c.state, 'admin') && { type: 'INVITED', code: c.uuid(), role },
  ),
  join: checked([v.string(), text(40)], (c: Call, code, name): Action | null => {
    if (!c.caller || memberOf(c.state, c.caller)) return null
    return Object.hasOwn(c.state.invitations, code)
      ? { type: 'MEMBER', code, user: c.caller, member: { name, role: c.state.invitations[code] } }
      : c.reject('That invitation is not valid.')
  }),
  setRole: checked([v.string(), v.nullable(Grantable)], (c: Call, user, role): Action => {
    const member = allow(c, c.state, 'admin') && memberOf(c.state, user)
    return !member || member.role === 'owner'
      ? c.reject('Choose a member other than the owner.')
      : { type: 'MEMBER', user, member: role && { name: member.name, role } }
  }),
  addProject: checked(
    [Key, text(60)],
    (c: Call, key, name): Action =>
      allow(c, c.state, 'admin') &&
      (c.state.projects[key] ? c.reject('That key is taken.') : { type: 'PROJECT', key, name }),
  ),
}
export const internal = {
  importProject: checked([Key], (c: Call, key): Action =>
    c.state.name ? { type: 'PROJECT', key, name: key } : c.reject('Create the organisation first.'),
  ),
}
function summary(c: ViewContext<State>) {
  const role = allow(c, c.state, 'viewer')
  return { ...c.state, role, invitations: hasRights(role, 'admin') ? c.state.invitations : {} }
}
export const views = { summary }
export function reduce(state: State, a: Action) {
  if (a.type === 'INVITED') state.invitations[a.code] = a.role
  if (a.type === 'PROJECT') state.projects[a.key] = { name: a.name }
  if (a.type !== 'MEMBER') return
  if (a.orgName) state.name = a.orgName
  if (a.code) delete state.invitations[a.code]
  if (a.member) state.members[a.user] = a.member
  else delete state.members[a.user]
}

export const tables = {
  orgs: { from: '', columns: { name: 'text' } },
  members: { from: 'members.$user', columns: { role: 'text' }, indexes: [['user']] },
  projects: { from: 'projects.$key' },
}
// These selects see all rooms, so their SQL reaches issues only through the projects of the checked organisation.
const scope = (c: ViewContext<State>) =>
  allow(c, c.state, 'viewer') && { prefix: `project/${slugOf(c.room)}/` }
const mine: Select<Found, [page: Page<Found>]> = {
  rooms: 'all',
  params: (c, { limit, after }) => ({ ...scope(c), limit, key: after?.key ?? '', id: after?.id ?? 0 }),
  sql: `select key, id, title, status, priority, assignee from projects join issues on issues.room = :prefix || key
        where projects.room = :room and assignee = :caller and status in ('backlog', 'todo', 'doing') and (key, id) > (:key, :id) order by key, id limit :limit`,
}
const search: Select<Found, [words: string]> = {
  rooms: 'all',
  params: checked([text(200)], (c: ViewContext<State>, words) => ({ ...scope(c), words })),
  sql: `select substr(room, length(:prefix) + 1) as key, id, issues.title, status, priority, assignee
        from issues_text(words_in(:words, (select json_group_array(:prefix || key) from projects where room = :room))) join issues using (room, id) order by rank limit 30`,
}
export const selects = { mine, search }
