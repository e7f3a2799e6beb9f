// The room project/SLUG/KEY has a project's issues. It reads its members from org/SLUG.
import type { BeforeMutationContext, MutationContext, ViewContext } from 'conflux'
import { checked, checkedTables } from 'conflux/checked'
import type { Page, Select } from 'conflux/users'
import * as v from 'valibot'
import {
  FILE_BYTES_MAX,
  PRIORITIES,
  STATUSES,
  type Attachment,
  type Role,
  type Status,
  filePrefixOf,
  keyOf,
  orgRoom,
  projectRoom,
  slugOf,
} from '../rules.ts'
import { type State as Org, memberOf, requireRole, text } from './org.ts'

const Id = v.pipe(v.number(), v.integer())
const Column = v.picklist(STATUSES)
const Priority = v.picklist(PRIORITIES)
const Fields = v.strictObject({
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
const Shown = v.pick(Fields, ['title', 'status', 'priority', 'assignee', 'position'])
const FileId = v.pipe(v.string(), v.regex(/^[\w-]{1,100}$/))
const Upload = v.strictObject({
  name: v.pipe(v.string(), v.nonEmpty(), v.maxLength(255)),
  bytes: v.pipe(v.number(), v.integer(), v.minValue(1, 'The file is empty.'), v.maxValue(FILE_BYTES_MAX)),
})
const Filter = v.strictObject({ assignee: v.optional(v.string()), priority: v.optional(Priority) })
export type Issue = v.InferOutput<typeof Fields> & {
  created: number
  comments: { user: string; text: string; time: number }[]
  files: Record<string, Attachment>
}
export type Card = Pick<Issue, 'title' | 'priority' | 'assignee' | 'position'> & { id: number }
/** The fields that decide where and how the board shows an issue. */
export type Shown = v.InferOutput<typeof Shown>
export type Filter = v.InferOutput<typeof Filter>
type State = { lastId: number; issues: Record<number, Issue> }
/** The arguments of each kind of effect. server.ts has their functions. */
type EffectArguments = { erase: { file: string } }
// The second type is empty, because no timer or effect runs a mutation of a project.
type Call = MutationContext<State, {}, EffectArguments>
type Viewer = ViewContext<State>

const orgOf = (context: Call | Viewer): Org => context.read(orgRoom(slugOf(context.room)))
const isListed = (context: Call | Viewer) => Object.hasOwn(orgOf(context).projects, keyOf(context.room))

function requireProject(context: Call | Viewer): void {
  if (!isListed(context)) context.reject('There is no such project.')
}

/** Rejects the caller unless that user has at least this role, and the project exists. */
function enter(context: Viewer, role: Role): void {
  requireRole(context, orgOf(context), context.caller, role)
  requireProject(context)
}

const userOf = (call: Call) => call.caller ?? call.reject('Only a user may do that.')

function requireIssue(context: Call | Viewer, id: number): Issue {
  const issue = context.state.issues[id]
  if (!issue) context.reject('There is no such issue. It may have moved to another project.')
  return issue
}

function requireFile(context: Call | Viewer, issue: Issue, file: string): Attachment {
  if (!Object.hasOwn(issue.files, file)) context.reject('There is no such file.', { isMissing: true })
  return issue.files[file]
}

/** Puts an issue at the top of its column, and returns its id. */
function insert(state: State, fields: Pick<Issue, 'title' | 'status' | 'created'> & Partial<Issue>): number {
  state.lastId += 1
  const id = state.lastId
  state.issues[id] = {
    body: '',
    priority: 'normal',
    assignee: null,
    comments: [],
    files: {},
    ...fields,
    position: -id,
  }
  return id
}

export const initialState: State = { lastId: 0, issues: {} }

export const beforeMutation = (context: BeforeMutationContext<State>) => enter(context, 'member')

export const mutations = {
  /** Returns the new issue's id. */
  add: checked([text(200), Column], (call: Call, title, status) => {
    // An operator's call has no guard.
    requireProject(call)
    return insert(call.state, { title, status, created: call.time })
  }),

  /** Only the page's prediction reads the last argument, from which it draws the card in another column. */
  edit: checked([Id, v.partial(Fields), v.optional(Shown)], (call: Call, id, changes, _before) => {
    const issue = requireIssue(call, id)
    if (typeof changes.assignee === 'string') {
      const assignee = memberOf(orgOf(call), changes.assignee)
      if (assignee === null) call.reject('Assign a member.')
    }
    Object.assign(issue, changes)
  }),

  comment: checked([Id, text(5000)], (call: Call, id, words) => {
    const issue = requireIssue(call, id)
    issue.comments.push({ user: userOf(call), text: words, time: call.time })
  }),

  /** Records a file before its bytes are uploaded, so that a crash leaves no bytes that the state does not know. */
  attach: checked([Id, FileId, Upload], (call: Call, id, file, upload) => {
    const issue = requireIssue(call, id)
    const isNew = file.startsWith(filePrefixOf(call.room, id)) && !Object.hasOwn(issue.files, file)
    if (!isNew) call.reject('That is not the id of a new file of this issue.')
    issue.files[file] = { ...upload, waitsFor: userOf(call) }
  }),

  detach: checked([Id, v.string()], (call: Call, id, file) => {
    const issue = requireIssue(call, id)
    requireFile(call, issue, file)
    delete issue.files[file]
    call.run('erase', { file })
  }),

  move: checked([Id, text(6)], (call: Call, id, key) => {
    if (key === keyOf(call.room)) call.reject('The issue is in that project already.')
    const issue = requireIssue(call, id)
    const isUploading = Object.values(issue.files).some(({ waitsFor }) => waitsFor !== undefined)
    if (isUploading) call.reject('A file of this issue is not uploaded yet. Wait for it, or remove it.')
    call.also(projectRoom(slugOf(call.room), key), 'receive', [issue])
    delete call.state.issues[id]
  }),
}

export const internalMutations = {
  receive(call: Call, issue: Issue) {
    requireProject(call)
    insert(call.state, issue)
  },

  import: checked([Row], (call: Call, row) => {
    if (!isListed(call)) call.also(orgRoom(slugOf(call.room)), 'importProject', [keyOf(call.room)])
    insert(call.state, row)
  }),

  uploaded(call: Call, id: number, file: string) {
    const issue = requireIssue(call, id)
    delete requireFile(call, issue, file).waitsFor
  },
}

export const views = {
  issue: checked([Id], (viewer: Viewer, id) => {
    enter(viewer, 'viewer')
    return requireIssue(viewer, id)
  }),

  file: checked([Id, v.string()], (viewer: Viewer, id, file) => {
    enter(viewer, 'viewer')
    const issue = requireIssue(viewer, id)
    return requireFile(viewer, issue, file)
  }),
}

export const tables = checkedTables<State>()({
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
})

// The node prepares a statement for each combination of these parts, so that each can use an index.
const FILTERS = [{ assignee: 'and assignee = :assignee' }, { priority: 'and priority = :priority' }]

const filterParams = checked([Filter], (viewer: Viewer, filter) => {
  enter(viewer, 'viewer')
  return filter
})

const column: Select<Card, [status: Status, filter: Filter, page: Page<Card>]> = {
  params: (viewer, status, filter, { limit, after }) => ({
    ...filterParams(viewer, filter),
    status,
    limit,
    position: after?.position ?? -Number.MAX_VALUE,
    id: after?.id ?? 0,
  }),
  sql: [
    'select id, title, priority, assignee, position from issues where status = :status',
    ...FILTERS,
    'and (position, id) > (:position, :id) order by position, id limit :limit',
  ],
}

const totals: Select<{ status: Status; total: number }, [filter: Filter]> = {
  params: filterParams,
  sql: ['select status, count(*) as total from issues where true', ...FILTERS, 'group by status'],
}

export const selects = { column, totals }

// A version must never fall, so it stays at the one that running copies have. A new application does not need it.
export const version = 2
