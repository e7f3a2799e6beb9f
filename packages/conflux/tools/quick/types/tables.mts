import type conflux from 'conflux'
import { checkedTables } from 'conflux/checked'
import type { Select } from 'conflux/users'

interface Issue {
  title: string
  points?: number
  assignee: string | null
  isDone: boolean
  serial: `${number}`
  tags: string[]
  files: Record<string, { bytes: number }>
}
type Event = { kind: 'moved'; to: string } | { kind: 'rated'; stars: number }
interface State {
  name: string
  issues: Record<number, Issue>
  log: readonly Event[]
  draft: { notes?: Record<string, string> } | null
  extra: any
}
const tablesOf = checkedTables<State>()

export const tables = tablesOf({
  projects: { from: '', columns: { name: 'name', id: 'roomId' } },
  issues: {
    from: 'issues.$id',
    columns: {
      id: 'integer',
      project: 'roomId',
      title: 'text',
      points: 'real',
      assignee: 'name',
      isDone: 'boolean',
      serial: 'integer',
      tags: 'json',
    },
    indexes: [
      ['room', 'points desc', 'id'],
      ['project', 'assignee'],
    ],
    unique: [{ columns: ['project', 'serial'], message: 'That number is taken.' }],
    search: ['title'],
  },
  tags: { from: 'issues.$id.tags.$position', columns: { value: 'text' }, indexes: [['value', 'position']] },
  files: { from: 'issues.$id.files.$file', columns: { bytes: 'integer' } },
  first: { from: 'issues.1.files.$file' },
  events: { from: 'log.$position', columns: { kind: 'text', to: 'text', stars: 'integer' } },
  notes: { from: 'draft.notes.$key', columns: { value: 'text' } },
  extras: { from: 'extra.list.$key', columns: { anything: 'boolean' } },
})
tables satisfies conflux.Container['tables']

// @ts-expect-error The state has no such field.
tablesOf({ it: { from: 'isues.$id' } })
// @ts-expect-error A string has no entries.
tablesOf({ it: { from: 'name.$position' } })
// @ts-expect-error The length of a list is not an entry.
tablesOf({ it: { from: 'log.length' } })
// @ts-expect-error An issue has no such field.
tablesOf({ it: { from: 'issues.$id', columns: { titel: 'text' } } })
// @ts-expect-error The key has another name.
tablesOf({ it: { from: 'issues.$key', columns: { id: 'integer' } } })
// @ts-expect-error A title is not a number.
tablesOf({ it: { from: 'issues.$id', columns: { title: 'integer' } } })
// @ts-expect-error Numbers would sort as texts.
tablesOf({ it: { from: 'issues.$id', columns: { points: 'text' } } })
// @ts-expect-error A key cannot have this type.
tablesOf({ it: { from: 'issues.$id', columns: { id: 'roomId' } } })
// @ts-expect-error An issue is an object.
tablesOf({ it: { from: 'issues.$id', columns: { value: 'json' } } })
// @ts-expect-error The field is not a column.
tablesOf({ it: { from: 'issues.$id', indexes: [['title']] } })
// @ts-expect-error The field is not a column.
tablesOf({ it: { from: 'issues.$id', columns: { title: 'text' }, search: ['assignee'] } })
// @ts-expect-error The field is not a column.
tablesOf({ it: { from: 'issues.$id', unique: [{ columns: ['title'], message: 'That title is taken.' }] } })
// @ts-expect-error The message is missing.
tablesOf({ it: { from: 'issues.$id', unique: [{ columns: ['id'] }] } })

// Tables without the check keep their wide types.
const plain = { issues: { from: 'issues.$id', columns: { title: 'text' }, indexes: [['title']] } }
plain satisfies Record<string, conflux.Table>

const sql = ['select id from issues', { title: 'where title = :title' }, { sort: { old: 'order by id' } }]
export const page: Select<{ id: number }> = { sql, public: true }
page satisfies conflux.Select
// @ts-expect-error A part is a text, or an object of texts.
export const wrong: Select = { sql: ['select id from issues', { limit: 50 }], public: true }
