// The room `site` knows the site's owner. Its selects read all organisations.
import type { MutationContext, ViewContext } from 'conflux'
import type { Select } from 'conflux/users'
import { DAY, type Role } from '../rules.ts'

type State = { owner: string | null }
type Sizes = Record<'orgs' | 'users' | 'projects' | 'issues' | 'bytes', number>

export const initialState: State = { owner: null }

export const internalMutations = {
  appoint(call: MutationContext<State>, owner: string) {
    call.state.owner = owner
  },
}

const myOrgs: Select<{ room: string; name: string; role: Role }> = {
  rooms: 'all',
  public: true,
  sql: 'select room, name, role from members join orgs using (room) where user = :caller order by name limit 100',
}

/** Returns a select that only the site's owner may run. */
const report = <Row>(sql: string): Select<Row> => ({
  rooms: 'all',
  scans: true,
  params({ caller, state, reject }: ViewContext<State>) {
    if (caller !== state.owner) reject('Only the owner of the site may see its statistics.')
    return {}
  },
  sql,
})

const sizes = report<Sizes>(
  `select (select count(*) from orgs) as orgs,
          (select count(distinct user) from members) as users,
          (select count(*) from projects) as projects,
          (select count(*) from issues) as issues,
          (select total(bytes) from files) as bytes`,
)

const largest = report<{ room: string; issues: number }>(
  'select room, count(*) as issues from issues group by room order by issues desc, room limit 10',
)

const days = report<{ day: number; issues: number }>(
  `select created / ${DAY} as day, count(*) as issues from issues
   where created > (select max(created) from issues) - ${30 * DAY}
   group by day order by day`,
)

export const selects = { myOrgs, sizes, largest, days }
