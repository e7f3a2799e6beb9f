type Functions = Record<string, (...args: any[]) => unknown>

/** The action that a method makes. */
type ActionOf<Method> = 0 extends 1 & Method ? any : Method extends (...args: any[]) => infer Said ? Exclude<Said, null | undefined | void | Error> : never

/** A type that is given elsewhere, and not found out here. */
type Same<Type> = [Type][Type extends any ? 0 : never]

/** The methods as they are performed: without the context. */
type Performed<Methods extends Functions, HasContext> = {
  [Name in keyof Methods]: HasContext extends true
    ? Methods[Name] extends (context: any, ...args: infer Args) => infer Said ? (...args: Args) => Said : never
    : Methods[Name]
}

declare namespace conflux {
  /** A value as JSON has it. */
  type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json | undefined }

  /** The context of a method or a reducer, the same on every node. */
  interface World {
    /** The place of the action. */
    readonly index: number
    /** Milliseconds since 1970. */
    readonly time: number
    /** For how many milliseconds the cluster has served. Never goes back: leases use this. */
    readonly elapsed: number
    /** The node that was asked. */
    readonly origin: string
    /** A number from 0 to 1, without 1. */
    random(): number
    /** A UUID of version 4, from the same random numbers. */
    uuid(): string
  }

  /** The first argument of methods, where `initialState` is given. */
  interface Context<State> extends World {
    /** The provisional state, on which the call is judged. */
    readonly state: Readonly<State>
    /** Refuses the call. */
    reject(message?: string, data?: Json): never
  }

  /** `this` in methods, if there is no `initialState`. */
  interface Judging<State> extends World {
    /** The state on which the call is judged. */
    getProvisionalState(): State
    reject(message?: string, data?: Json): never
  }

  type Channel =
    /** Between nodes of this process. */
    | { name: 'memory', channelName?: string }
    /** By a Redis server: that of `REDIS_URL`, or this machine's. `cert` and `key` are the files of a client certificate. */
    | ({ name: 'redis', connectionString?: string, channelName?: string, cert?: string, key?: string } & Signed)
    /** By a relay, such as `attachRelay` makes of a server: `ws://HOST:PORT/ROOM`. */
    | ({ name: 'relay', url: string, token?: string } & Signed)
    /** The same, as it was written for conflux 1. */
    | ({ name: 'socket.io', host: string, channel?: string, token?: string } & Signed)
    /** Directly: each node listens, and knows at least one other. */
    | {
      name: 'tcp', listen: string, peers?: Record<string, string>, advertise?: string
      /** Files in PEM. */
      tls?: { cert: string, key: string, ca: string }
      /** Go without certificates although other machines can reach it. */
      insecure?: boolean
    }

  interface Signed {
    /** The key with which nodes sign: at least 16 bytes, the same on each node. Needed if the server is on another machine. */
    clusterKey?: string
    /** The authorities that sign the server's certificate, a file in PEM. */
    ca?: string
    /** Go without a key although the server is on another machine. */
    insecure?: boolean
  }

  interface NodeOptions {
    /** The name of this node: another one for each. */
    id: string
    /** How many nodes found the cluster. */
    clusterSize?: number
    /** Or which ones do. */
    founders?: string[]
    channel: Channel
    /** A directory, in which the node keeps what it must not forget. Without it, that is in memory. */
    disk?: string
    /** The directory was copied or moved, and the original is gone for good. The node joins as a new one, with its data. */
    moved?: boolean
    /** A name for this machine, if its own id changes, as that of a container does. */
    machine?: string
    /** How long a leader must be silent before another node takes over, in milliseconds: 300 to 500. */
    electionTimeout?: { min: number, max: number }
    /** How often the leader is heard when nothing happens, in milliseconds: 50. */
    heartbeatInterval?: number
    /** How long a perform may take unless it says so itself, in milliseconds: 10,000. */
    timeout?: number
    /** How long the cluster remembers a request id, or the last call of a client, in milliseconds: 300,000. */
    requestIdTime?: number
    /** How many of those it remembers at most: 1,048,576. */
    requestIdsMax?: number
    /** The version of the container: 1. It must be higher than that of `previous`. */
    version?: number
    /** A text that is the same where the functions do the same. Their source, unless given. */
    code?: string
    /** The container that the cluster has run so far, unedited. The cluster upgrades once all voters run this program. */
    previous?: Container
    /** Whether the development check runs. Unless NODE_ENV is "production". */
    check?: boolean
  }

  /** A call that the leader performs by itself once `elapsed` reaches `at`. */
  interface Wake {
    at: number
    method: string
    args?: readonly unknown[]
  }

  /** The same for a `time` in milliseconds since 1970, which also passes while the cluster is down. */
  interface WakeAtTime extends Omit<Wake, 'at'> {
    time: number
  }

  /** The optional functions of a container. */
  interface Hooks<State> {
    /** Returns the call that a state waits for. */
    wake?: (state: State) => Wake | WakeAtTime | null | undefined
    /** Returns `false`, a reason or an `Error` for an invalid state. The development check and upgrades ask it. */
    invariant?: (state: State) => boolean | string | Error | null | undefined | void
    /** Converts a state of an earlier version. */
    migrate?: (state: any, version: number) => unknown
    /** Generates a call for `conflux sim`. A node does not use it. */
    sample?: (context: { random(): number }) => readonly unknown[] | null
  }

  /** A container, such as the exports of a module. */
  interface Container extends Hooks<any>, Pick<NodeOptions, 'version' | 'code' | 'previous'> {
    initialState?: unknown
    methods: Functions
    reduce: (state: any, action: any, world: any) => unknown
  }

  /** A container, a node's id and its directory. The other options of a node are accepted, too. */
  interface RecoveryOptions extends Container, Partial<Omit<NodeOptions, 'version' | 'code' | 'previous'>> {
    id: string
    disk: string
    /** Continue with data that other code made. The stored actions are reduced by this code. */
    changed?: boolean
  }

  /** The start of a new cluster. */
  interface Recovered {
    /** The index up to which it has everything. */
    index: number
    /** The term of the last entry. Recover from the node with the highest term, and among those the highest index. */
    term: number
    generation: number
    /** The voters of the old cluster. They vote again once they have joined with empty directories. */
    voters: string[]
    /** With `changed`: the types of stored actions that have no effect with this code. */
    ignored: { type: string, count: number }[]
  }

  /** Starts a new cluster of one node from a backup, in an empty directory. Open the node afterwards. */
  function restore(options: RecoveryOptions & { backup: string }): Promise<Recovered>
  /** Starts a new cluster of one node from its directory, after the majority is lost for good. Open the node afterwards. */
  function recover(options: RecoveryOptions & { dryRun?: boolean, ignoreActions?: boolean }): Promise<Recovered>

  /** An error's `code` is the word for programs. */
  interface ConfluxError extends Error {
    code: 'rejected' | 'failed' | 'unknown_method' | 'never_proposed' | 'unknown' | 'not_visible' | 'conflict' | 'closed' | 'undecided'
      | 'forgotten' | 'not_possible' | 'invalid'
    /** Of a rejection: the place of the state that it was judged on. */
    index?: number
    /** Of a rejection: what the method said beside the message. */
    data?: Json
    /** Pass it to `outcome` to ask again. */
    requestId?: string
    /** Of `unknown_method`: the names of the methods. */
    methods?: string[]
  }

  type Change<State, Action> =
    | { index: number, action: Action, state: State, reset?: undefined }
    /** Actions were missed: this is the state to go on from. */
    | { index: number, action?: undefined, state: State, reset: true }

  interface Status {
    id: string
    role: 'waiting' | 'leader' | 'follower' | 'candidate' | 'learner' | 'stopped'
    term: number
    leader: string | null
    quorum: boolean
    index: number
    /** The last place at which most voters had the same state, as far as this node knows. */
    agreed: number | null
    /** How often this node's state differed from that of most voters, and was replaced by theirs. */
    parted: number
    /** This node's state is being replaced. */
    mending: boolean
    /** Another history begins when a backup is restored. */
    generation: number
    cluster: string | null
    incarnation: string | null
    voters: string[]
    learners: string[]
    notice: string | null
    stopped: string | null
    /** The format level of the history; `null` before its first batch. */
    formatLevel: number | null
    /** Whether this node leads and no timer fires, because `wake` or its call fails. */
    wakeFailing: boolean
  }

  interface Member {
    name: string
    incarnation: string | null
    votes: boolean
    seated: boolean
    leads: boolean
    caught_up: boolean | null
    silent_ms: number | null
  }

  /** The time that a perform has, in milliseconds, or more. */
  type PerformOptions = number | { timeout?: number, requestId?: string }

  type Callback<Value> = (error: ConfluxError | null, value?: Value) => void

  interface Node<State, Methods extends Functions> {
    readonly id: string
    /** Resolves once the node has opened: its disk is read, and its channel has taken it. */
    ready(): Promise<void>
    /** The committed state on this node. */
    getState(): State
    /** The committed state with every action on top that this node knows and that is not committed. */
    getProvisionalState(): State
    /** A committed state at least as new as any that a caller saw before this call. */
    linearizableState(): Promise<State>
    /** Has a method performed on the leader. Resolves with its action, or `null`, once that is committed and this node's state has it. */
    perform<Name extends keyof Methods & string>(
      name: Name, args: Parameters<Methods[Name]>, callback: Callback<ActionOf<Methods[Name]> | null>,
    ): Promise<ActionOf<Methods[Name]> | null>
    perform<Name extends keyof Methods & string>(
      name: Name, ...more: [] extends Parameters<Methods[Name]>
        ? [args?: Parameters<Methods[Name]>, options?: PerformOptions, callback?: Callback<ActionOf<Methods[Name]> | null>]
        : [args: Parameters<Methods[Name]>, options?: PerformOptions, callback?: Callback<ActionOf<Methods[Name]> | null>]
    ): Promise<ActionOf<Methods[Name]> | null>
    /** The outcome of a perform, by its request id. */
    outcome(requestId: string): Promise<ActionOf<Methods[keyof Methods]> | null>
    /** Calls back with every action that is committed from now on. Returns a function that ends it. */
    subscribe(callback: (change: Change<State, ActionOf<Methods[keyof Methods]>>) => void): () => void
    /** Every action that is committed after the place `from`, or from now on, each with its state. */
    changes(options?: { from?: number }): AsyncGenerator<Change<State, ActionOf<Methods[keyof Methods]>>, void, void>
    status(): Promise<Status>
    /** Writes everything that is committed to a new file, for `conflux.restore`. */
    backup(file: string): Promise<{ index: number }>
    /** Raises the format level now, and resolves with it. Earlier releases cannot run the cluster after that. */
    raiseFormatLevel(): Promise<number>
    members(): Promise<Member[]>
    /** Gives a node its vote, once it has joined and caught up. */
    addMember(id: string): Promise<void>
    /** Takes a node's vote. */
    demoteMember(id: string): Promise<void>
    /** Removes a node for good. */
    removeMember(id: string): Promise<void>
    /** Has another node lead; resolves with its id. */
    transferLeadership(id?: string): Promise<string>
    /** Serves the node over HTTP until it is closed. */
    listen(options?: { host?: string, port?: number, tokens?: string, cors?: string | string[], www?: string }): Promise<{ host: string, port: number }>
    /** Resolves with the reason when the node stops by itself. End the process then, and have it started again. */
    stopped(): Promise<string>
    /** Ends the node. The process can end then. */
    close(callback?: Callback<void>): Promise<void>
  }

  /** An `http.Server` of Node, as far as a relay needs it. */
  interface HttpServer {
    on(event: 'upgrade', listener: (...args: any[]) => void): unknown
    listen(...args: any[]): unknown
  }

  /** Lets nodes meet at a server of the application: they get the channel `{ name: 'relay', url: 'ws://HOST:PORT/ROOM' }`. */
  function attachRelay<Server extends HttpServer>(server: Server, options?: { rooms?: Record<string, string> }): Server
  /** As for the first conflux: gives a function that closes the server. */
  function enhanceServerForSocketIOChannel(server: HttpServer): (callback?: (error?: Error) => void) => void
}

/** Opens a node. With `initialState`, methods get a context before their arguments. */
declare function conflux<
  State, Methods extends Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown>,
>(options: conflux.NodeOptions & conflux.Hooks<Same<State>> & {
  initialState: State
  methods: Methods
  reduce: (state: State, action: any, world: conflux.World) => Same<State> | void
}): conflux.Node<State, Performed<Methods, true>>

/**
 * Opens a node. Without `initialState`, `reduce(undefined, null)` gives it, and methods have `this.getProvisionalState()`. Its type is that of
 * the reducer, whose arguments need types for that.
 */
declare function conflux<State, Methods extends Functions>(options: conflux.NodeOptions & conflux.Hooks<Same<State>> & {
  initialState?: undefined
  methods: Methods & ThisType<conflux.Judging<State>>
  reduce: (state: State | undefined, action: any, world: conflux.World) => State
}): conflux.Node<State, Performed<Methods, false>>

export = conflux
