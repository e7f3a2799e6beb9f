/**
 * The questions about a node's history and their answers. A node inside Node and the client `/client.js` both have the methods `history`,
 * `log`, `stateAt`, `diff` and `dryRun`. The module `conflux` exports their types. The guide is `docs/guide/devtools.md`.
 *
 * @module History types
 */

/** How far back a node's history reaches. The node retains the states from `first` to `last`, except for those in `gaps`. */
export interface History {
  /** The generation to which all indexes belong. */
  generation: number
  /** The lowest index whose state is retained. */
  first: number
  /** The index of the committed state. */
  last: number
  /** The ranges after `first` whose states are not retained. */
  gaps: [first: number, last: number][]
  /** The index of the state before the oldest retained call. */
  callsFirst: number
  /** The leader's time at the oldest retained call, in milliseconds since 1970. */
  firstTimeMs: number | null
  /** Whether the node keeps its history in its data directory. */
  onDisk: boolean
  /** Whether the node records methods, arguments and callers while it leads. */
  audit: boolean
  /** Why the history on disk is incomplete, if it is. */
  notice: string | null
}

/** Selects calls from the log. */
export interface LogQuery {
  /** Only calls of this method. A method's successful calls need the option `audit`. */
  method?: string
  /** Only calls by this user. Successful calls need the option `audit`. */
  caller?: string
  /** Only calls in this room. A successful call without an action has a room only with the option `audit`. */
  room?: string
  /** Only calls that were rejected or failed. */
  rejected?: boolean
  /** Only calls with this text in any of their fields, ignoring case. */
  search?: string
  /** Only calls after the one with this id. */
  after?: string | null
  /** Only calls before the one with this id. */
  before?: string | null
  /** Only calls up to this index. */
  index?: number
  /** Returns the oldest of the selected calls instead of the newest. */
  oldest?: boolean
  /** The maximum number of calls, up to 10,000. Default: 100. */
  limit?: number
}

/** How a call ended. */
export interface CallResult<Action = any> {
  /**
   * Whether the method returned an action, had nothing to do, rejected the call or failed. `upgrade` occurs only in the log, and is not a
   * call, but a switch to other code.
   */
  outcome: 'action' | 'nothing' | 'rejected' | 'failed' | 'upgrade'
  /** The action, without its room. The removal of a room is `{ removed: true }`. */
  action: Action | null
  /** The reason for a rejection or failure, or the note of an upgrade. */
  reason: string | null
  /** For a container in JavaScript: `{ message, data }`. */
  rejection: any
  /** How long the method and its reducer took. Only the node that decided the call with `audit` has this, for recent calls. */
  durationUs?: number
  /** The lines that the container logged meanwhile, under the same conditions. */
  console?: string[]
}

/** One call in the log. Without the option `audit`, a call has no `args` or `claims`, and a successful one has no `method` or `caller`. */
export interface LoggedCall<Action = any> extends CallResult<Action> {
  /** Identifies the call on all nodes. */
  id: string
  /** The index of the action or, without one, of the state that the method ran on. */
  index: number
  /** The leader's time, in milliseconds since 1970. */
  timeMs: number
  /** The node on which the call was made. */
  node: string
  /** The room of the call, if it is known. */
  room: string | null
  /** In the log of one room: the room of the call, if that is another one. */
  from?: string
  /** The parts of an action that has changed several rooms. In the log of one of them, `action` is its part. */
  parts?: { room: string; action: any }[]
  /** Whether an operator, a user or the leader itself made the call, if that is known. */
  source: 'operator' | 'user' | 'leader' | null
  /** The name of the method, or `null` if the call has succeeded and the leader did not have the option `audit`. */
  method: string | null
  /** The arguments, or `null` if they were not recorded, were too large to record, or are hidden from the reader. */
  args: any[] | null
  /** The id of the user who called, if it was recorded. */
  caller: string | null
  /** The claims of that user, if they were recorded. */
  claims: Record<string, any> | null
  /** The id of the call's failure, as its caller and its report have it. */
  failureId?: string
}

/** The result of `log`. By default, it has the newest 100 calls that match the query. */
export interface LogPage<Action = any> {
  /** The selected calls, oldest first. */
  calls: LoggedCall<Action>[]
  /** Whether the search ended early, at a limit of count, size or time. `calls` may be empty even so. */
  more: boolean
  /** To read older calls, pass it as `before`. To continue a query with `oldest`, pass it as `after`. */
  next: string | null
  /** To get only later calls, pass it as `after`. */
  end: string
  /** Whether the searched range had calls that are no longer retained. */
  missed: boolean
  /** The number of calls that a filter passed over because they were decided without the audit option. */
  unrecorded: number
  /** How far back the node's history reaches. */
  history: History
}

/** The result of `stateAt`. */
export interface PastState<State = any> {
  /** The index of the action. */
  index: number
  /** The state after that action. */
  state: State
  /** How far back the node's history reaches. */
  history: History
}

/** One path at which two states differ. */
export interface PathChange {
  /** The path in JavaScript notation, such as `.jobs[3].owner`. Empty for the whole state. */
  path: string
  /** The first state's value as JSON text, or `null` if it has none. A long text is cut, and ends with `…`. */
  before: string | null
  /** The second state's value, in the same form. */
  after: string | null
}

/** The result of `diff`. */
export interface StateDiff {
  /** The index of the first state. */
  from: number
  /** The index of the second state. */
  to: number
  /** The first 100 differences. */
  differences: PathChange[]
  /** Whether there may be more. */
  more: boolean
  /** How far back the node's history reaches. */
  history: History
}

/** The result of a dry run of a method. A real call draws other random numbers. */
export interface DryRun<Action = any> extends CallResult<Action> {
  /** The index of the state that the method ran on. */
  index: number
  /** The first 100 changes that the action would make. With `changedRooms`, each path begins with its room. */
  differences: PathChange[]
  /** The rooms of the action's parts, if it would change another room than that of the call. */
  changedRooms?: string[]
  /** How far back the node's history reaches. */
  history: History
}
