import type { Context, ViewContext } from 'conflux'
import { connect } from 'conflux/users'
import { exact } from './exact.mjs'

type Issue = { title: string }

const org = {
  initialState: { members: [] as string[] },
  methods: {
    found({ also }: Context<{ members: string[] }>): null {
      also('project/acme/web', 'receive', [{ title: 'welcome' }])
      return null
    },
  },
  internal: { count: () => ({ counted: true }) },
  reduce: (state: { members: string[] }) => state,
}

const project = {
  initialState: { org: '', issues: [] as Issue[] },
  methods: {
    move({ state, read, also }: Context<{ org: string; issues: Issue[] }>, key: string): { left: string } {
      exact<string[]>()(read(`org/${state.org}`).members)
      also(`project/${state.org}/${key}`, 'receive', [state.issues[0]])
      also(`org/${state.org}`, 'count')
      // @ts-expect-error: the kind is misspelt
      read('orgs/acme')
      // @ts-expect-error: the method belongs to another kind
      also('org/acme', 'receive', [state.issues[0]])
      // @ts-expect-error: an issue has a title
      also('project/acme/web', 'receive', [{ name: 'tea' }])
      // @ts-expect-error: the issue is missing
      also('project/acme/web', 'receive')
      return { left: key }
    },
  },
  internal: { receive: (_: Context<{ org: string; issues: Issue[] }>, issue: Issue) => ({ issue }) },
  views: {
    members: ({ state, read }: ViewContext<{ org: string; issues: Issue[] }>) =>
      read(`org/${state.org}`).members,
  },
  reduce: (state: { org: string; issues: Issue[] }) => state,
}

const rooms = { org, project }

declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}

const web = connect<{ rooms: typeof rooms }>('http://127.0.0.1:3000').room('project/acme/web')
exact<string[]>()(await web.query('members'))
declare const target: string
await web.perform('move', [target], {
  predictIn: { [`project/acme/${target}`]: { members: (members) => [...members, 'anna'] } },
})
// @ts-expect-error: there is no such view
await web.perform('move', ['app'], { predictIn: { 'project/acme/app': { issues: () => [] } } })

export const ownRoom = (context: import('conflux').ViewContext<unknown>): string => context.room
