// The room project/SLUG/KEY has a project's issues. It reads its members from org/SLUG.
import type { Context, Effect, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import type { Page, Select } from 'conflux/users'
import * as v from 'valibot'
import {
  PRIORITIES,
  STATUSES,
  type Attachment,
  type Role,
  type Status,
  keyOf,
  orgRoom,
  projectRoom,
  slugOf,
} from '../rules.ts'
import { type State as Org, allow, memberOf, text } from './org.ts'

const [Id, Column, Priority] = [v.pipe(v.number(), v.integer()), v.picklist(STATUSES), v.picklist(PRIORITIES)]
const Fields = v.object({
  title: text(200),
  body: v.pipe(v.string(), v.maxLength(10_000)),
  status: Column,
  priority: Priority,
  assignee: v.nullable(v.string()),
  position: v.number(),
})
const Row = v.object({
  ...v.pick(Fields, ['title', 'body', 'status', 'priority']).entries,
  created: v.pipe(v.string(), v.transform(Date.parse), v.number('Write a date such as 2030-01-31.')),
})
const Filter = v.object({ assignee: v.optional(v.string()), priority: v.optional(Priority) })
export type Issue = v.InferOutput<typeof Fields> & {
  created: number
  comments: { user: string; text: string; time: number }[]
  files: Record<string, Attachment>
}
export type Card = Pick<Issue, 'title' | 'priority' | 'assignee' | 'position'> & { id: number }
export type Filter = v.InferOutput<typeof Filter>
type State = { lastId: number; issues: Record<number, Issue>; outbox: Record<string, Effect> }
type Action =
  | { type: 'ADDED'; issue: Partial<Issue> }
  | { type: 'EDITED'; id: number; patch: Partial<Issue> }
  | { type: 'LEFT'; id: number }
  | { type: 'ERASED'; file: string }
  | { type: 'COMMENTED'; id: number; comment: Issue['comments'][0] }
  | { type: 'ATTACHED'; id: number; file: string; about: Attachment }
  | { type: 'DETACHED'; id: number; file: string }
type Call = Context<State>
type Asking = Call | ViewContext<State>

const orgOf = (c: Asking): Org => c.read(orgRoom(slugOf(c.room)))
const checkProject = (c: Asking) =>
  Object.hasOwn(orgOf(c).projects, keyOf(c.room)) || c.reject('There is no such project.')
const enter = (c: Asking, role: Role) => allow(c, orgOf(c), role) && checkProject(c)
const issueOf = (c: Asking, role: Role, id: number): Issue =>
  enter(c, role) &&
  (c.state.issues[id] ?? c.reject('There is no such issue. It may have moved to another project.'))
const fileOf = (c: Asking, role: Role, id: number, file: string): Attachment =>
  Object.hasOwn(issueOf(c, role, id).files, file)
    ? c.state.issues[id].files[file]
    : c.reject('There is no such file.')

export const initialState: State = { lastId: 0, issues: {}, outbox: {} }
export const methods = {
  add: checked(
    [text(200), Column],
    (c: Call, title, status): Action =>
      enter(c, 'member') && { type: 'ADDED', issue: { title, status, created: c.time } },
  ),
  edit: checked(
    [Id, v.partial(Fields)],
    (c: Call, id, patch): Action =>
      issueOf(c, 'member', id) &&
      (typeof patch.assignee === 'string' && !memberOf(orgOf(c), patch.assignee)
        ? c.reject('Assign a member.')
        : { type: 'EDITED', id, patch }),
  ),
  comment: checked(
    [Id, text(5000)],
    (c: Call, id, words): Action =>
      issueOf(c, 'member', id) && {
        type: 'COMMENTED',
        id,
        comment: { user: c.caller!, text: words, time: c.time },
      },
  ),
  detach: checked(
    [Id, v.string()],
    (c: Call, id, file): Action => fileOf(c, 'member', id, file) && { type: 'DETACHED', id, file },
  ),
  move: checked([Id, text(6)], (c: Call, id, key): Action => {
    if (key === keyOf(c.room)) return c.reject('The issue is in that project already.')
    c.also(projectRoom(slugOf(c.room), key), 'receive', [issueOf(c, 'member', id)])
    return { type: 'LEFT', id }
  }),
}
export const internal = {
  receive: (c: Call, issue: Issue): Action => checkProject(c) && { type: 'ADDED', issue },
  import: checked([Row], (c: Call, issue): Action => {
    if (!Object.hasOwn(orgOf(c).projects, keyOf(c.room)))
      c.also(orgRoom(slugOf(c.room)), 'importProject', [keyOf(c.room)])
    return { type: 'ADDED', issue }
  }),
  // Only the server chooses a file's id. A user who could choose it could attach, and then read, a file of another organisation.
  attach: (c: Call, caller: string, id: number, file: string, about: Attachment): Action =>
    issueOf({ ...c, caller }, 'member', id) && { type: 'ATTACHED', id, file, about },
  erased: (_: Call, file: string): Action => ({ type: 'ERASED', file }),
}
export const views = {
  issue: checked([Id], (c: Asking, id) => issueOf(c, 'viewer', id)),
  file: checked([Id, v.string()], (c: Asking, id, file) => fileOf(c, 'viewer', id, file)),
}
export const effects = (state: State) => state.outbox
export function reduce(state: State, a: Action) {
  if (a.type === 'ADDED')
    state.issues[++state.lastId] = {
      body: '',
      priority: 'normal',
      assignee: null,
      comments: [],
      files: {},
      ...a.issue,
      position: -state.lastId,
    } as Issue
  if (a.type === 'EDITED') Object.assign(state.issues[a.id], a.patch)
  if (a.type === 'LEFT') delete state.issues[a.id]
  if (a.type === 'COMMENTED') state.issues[a.id].comments.push(a.comment)
  if (a.type === 'ATTACHED') state.issues[a.id].files[a.file] = a.about
  if (a.type === 'DETACHED' && delete state.issues[a.id].files[a.file])
    state.outbox[a.file] = { run: 'erase', args: { file: a.file }, method: 'erased' }
  if (a.type === 'ERASED') delete state.outbox[a.file]
}

export const tables = {
  issues: {
    from: 'issues.$id',
    search: ['title', 'body'],
    columns: {
      id: 'integer',
      title: 'text',
      body: 'text',
      status: 'text',
      priority: 'text',
      assignee: 'text',
      position: 'real',
      created: 'integer',
    },
    indexes: [
      ['room', 'status', 'position', 'id'],
      ['room', 'priority', 'status', 'position', 'id'],
      ['room', 'assignee', 'status', 'position', 'id'],
      ['created'],
    ],
  },
  files: {
    from: 'issues.$id.files.$file',
    columns: { id: 'integer', bytes: 'integer' },
    indexes: [['file']],
  },
}
// Each combination of filters has its own statement, so that each can use an index.
const FILTERS = {
  all: 'true',
  assignee: 'assignee = :assignee',
  priority: 'priority = :priority',
  both: 'assignee = :assignee and priority = :priority',
}
const statements = (sql: (filter: string) => string) =>
  Object.fromEntries(Object.entries(FILTERS).map(([name, filter]) => [name, sql(filter)]))
const filtered = checked(
  [Filter],
  (c: Asking, f) =>
    enter(c, 'viewer') && {
      ...f,
      statement: f.assignee ? (f.priority ? 'both' : 'assignee') : f.priority ? 'priority' : 'all',
    },
)
const column: Select<Card, [status: Status, filter: Filter, page: Page<Card>]> = {
  sql: statements(
    (filter) =>
      `select id, title, priority, assignee, position from issues where status = :status and ${filter} and (position, id) > (:position, :id) order by position, id limit :limit`,
  ),
  params: (c, status, filter, { limit, after }) => ({
    ...filtered(c, filter),
    status,
    limit,
    position: after?.position ?? -Number.MAX_VALUE,
    id: after?.id ?? 0,
  }),
}
const totals: Select<{ status: Status; total: number }, [filter: Filter]> = {
  sql: statements((filter) => `select status, count(*) as total from issues where ${filter} group by status`),
  params: filtered,
}
export const selects = { column, totals }
