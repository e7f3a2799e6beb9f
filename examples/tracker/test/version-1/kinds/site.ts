// The room `site` knows the site's owner. Its selects read all organisations.
import type { Context, ViewContext } from 'conflux'
import type { Select } from 'conflux/users'
import { DAY, type Role } from '../rules.ts'

type State = { owner: string | null }
export const initialState: State = { owner: null }
export const methods = {}
export const internal = { appoint: (_: Context<State>, owner: string): State => ({ owner }) }
export const reduce = (_: State, next: State) => next

const report = <Row>(sql: string): Select<Row> => ({
  sql,
  rooms: 'all',
  scans: true,
  params: (c: ViewContext<State>) =>
    c.caller === c.state.owner ? {} : c.reject('Only the owner of the site may see its statistics.'),
})
const myOrgs: Select<{ room: string; name: string; role: Role }> = {
  rooms: 'all',
  public: true,
  sql: 'select room, name, role from members join orgs using (room) where user = :caller order by name limit 100',
}
const sizes = report<
  Record<'orgs' | 'users' | 'projects' | 'issues' | 'bytes', number>
>(`select (select count(*) from orgs) as orgs, (select count(distinct user) from members) as users,
  (select count(*) from projects) as projects, (select count(*) from issues) as issues, (select total(bytes) from files) as bytes`)
const largest = report<{ room: string; issues: number }>(
  'select room, count(*) as issues from issues group by room order by issues desc, room limit 10',
)
const days = report<{ day: number; issues: number }>(
  `select created / ${DAY} as day, count(*) as issues from issues where created > (select max(created) from issues) - ${30 * DAY} group by day order by day`,
)
export const selects = { myOrgs, sizes, largest, days }
