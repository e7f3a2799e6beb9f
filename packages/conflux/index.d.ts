/**
 * Runs nodes inside your own process, in Node 26 or later. The module itself is the function `conflux(options)`, which opens a node. All
 * times are in milliseconds.
 *
 * {@link Container} lists what a container exports, and {@link Context} lists what its methods get. {@link NodeOptions} has the options of
 * a node, and {@link Node} has its methods. The guide is `docs/guide/nodejs.md`.
 *
 * @module conflux
 */

import type { Conditions, Indexed, Named, TablesOf } from './types/lookups.js'
import type { EffectContext as ServerEffectContext, Server } from './types/server.js'
import type { Mutated, SqlPart } from './types/users.js'
import type * as timeline from './types/timeline.js'

type Functions = Record<string, (...args: any[]) => unknown>

/** The action that a method returns. */
type ActionOf<Method> = 0 extends 1 & Method
  ? any
  : Method extends (...args: any[]) => infer Said
    ? Said extends Mutated<infer Value>
      ? conflux.MutationAction<Value>
      : Exclude<Said, null | undefined | void | Error>
    : never

/** The value with which `perform` resolves: the action of a method or the result of a mutation, with `null` in place of nothing. */
type AnswerOf<Method> = 0 extends 1 & Method
  ? any
  : Method extends (...args: any[]) => infer Said
    ? 0 extends 1 & Said
      ? any
      : [Said] extends [Mutated<infer Value>]
        ? ValueOf<Value>
        : ActionOf<Method> | null
    : never

/** The mutations' signatures for callers, without the context parameter. */
type Mutating<Mutations> = {
  [Name in keyof Mutations]: Mutations[Name] extends (context: any, ...args: infer Args) => infer Value
    ? (...args: Args) => Mutated<Value>
    : never
}

/** The arguments of a mutation, without its context. */
type ArgumentsAfterContext<Mutation> = Mutation extends (context: any, ...args: infer Args) => unknown
  ? Args
  : never

/** The names of the mutations that can get the progress of an effect with the arguments `Args`. */
type ProgressName<Mutations, Args> = {
  [Name in keyof Mutations & string]: Mutations[Name] extends (
    context: any,
    progress: conflux.EffectProgress<any>,
    args: Args,
  ) => unknown
    ? Name
    : never
}[keyof Mutations & string]

/** The names of the mutations that can get the outcome of an effect with the arguments `Args`. */
type DoneName<Mutations, Args> = {
  [Name in keyof Mutations & string]: Mutations[Name] extends (
    context: any,
    outcome: infer Outcome,
    args: Args,
  ) => unknown
    ? unknown extends Outcome
      ? Name
      : [Outcome] extends [conflux.EffectOutcome<any>]
        ? Name
        : never
    : never
}[keyof Mutations & string]

/** The value of a view that returns `Result`. */
type ValueOf<Result> = Result extends undefined | void ? null : Result

/** Prevents inference of `Type` from this position. */
type Same<Type> = [Type][Type extends any ? 0 : never]

/** The methods' signatures for callers, without the context parameter. */
type Performed<Methods extends Functions, HasContext> = {
  [Name in keyof Methods]: HasContext extends true
    ? Methods[Name] extends (context: any, ...args: infer Args) => infer Said
      ? (...args: Args) => Said
      : never
    : Methods[Name]
}

/** The node of a container whose option `rooms` has the type `HasRooms`. */
type NodeOf<HasRooms, State, Methods extends Functions, Views extends Functions = {}> = true extends HasRooms
  ? conflux.RoomsNode<State, Methods, Views>
  : conflux.Node<State, Methods, Views>

type Kinds = Record<string, conflux.Container & { initialState: unknown }>

/** The kind of the room `Name`. For a plain `string`, it is any kind. */
type KindOf<All, Name extends string> = All[string extends Name
  ? keyof All
  : (Name extends `${infer Kind}/${string}` ? Kind : Name) & keyof All]

type StateOf<Kind> = Kind extends { initialState: infer State } ? State : never

type PartOf<Kind, Part extends string> =
  Kind extends Record<Part, infer Table extends Functions> ? Performed<Table, true> : {}

type MutationsOf<Kind, Part extends string> =
  Kind extends Record<Part, infer Table extends Functions> ? Mutating<Table> : {}

/** All methods and mutations of a container, public or internal. */
type CallsOf<Kind> = PartOf<Kind, 'methods'> &
  PartOf<Kind, 'internal'> &
  MutationsOf<Kind, 'mutations'> &
  MutationsOf<Kind, 'internalMutations'>

type RoomOf<Kind> = Kind extends unknown
  ? conflux.Room<StateOf<Kind>, CallsOf<Kind>, PartOf<Kind, 'views'>>
  : never

/** The kinds of room that the application has registered, or its only container. */
type Registered = conflux.Register extends { rooms: infer All } ? All : any

/** The room of a call or a view. An application that has registered its rooms always has one. */
type OwnRoom = 'rooms' extends keyof conflux.Register ? string : string | null

/** The container of the room `Name`, as the application has registered it. */
type Target<Name extends string> = 0 extends 1 & Registered
  ? any
  : Registered extends { initialState: unknown }
    ? Registered
    : KindOf<Registered, Name>

/** The names that `read` and `also` accept. A plain `string` is checked only by the node. */
type Reachable<Name extends string> = [Target<Name>] extends [never]
  ? `${keyof Registered & string}/${string}`
  : Name

type MethodsOf<Kind> = 0 extends 1 & Kind
  ? Record<string, (...args: any[]) => unknown>
  : Kind extends unknown
    ? CallsOf<Kind>
    : never

type MethodName<Kind> = Kind extends unknown ? keyof MethodsOf<Kind> & string : never

type ArgumentsOf<Kind, Method> = Kind extends unknown
  ? MethodsOf<Kind> extends Record<Method & string, (...args: infer Args) => unknown>
    ? Args
    : never
  : never

/** The names of the tables of all kinds. */
type TableName = TablesOf<Registered>['name']

/** The table `Name`, as the application has registered it. */
type TableNamed<Name> = Named<TablesOf<Registered>, Name>

/** The mutations that a job can run in the rooms of the table `Name`. */
type JobMutations<Name> = 0 extends 1 & Registered
  ? Functions
  : ExportOf<TableNamed<Name>['kind'], 'mutations'> & ExportOf<TableNamed<Name>['kind'], 'internalMutations'>

type ExportOf<Kind, Part extends string> = Kind extends Record<Part, infer Table> ? Table : {}

/** The names of the mutations that can get the counts of a job with the arguments `Args`. */
type JobDoneName<Mutations, Args extends unknown[]> = {
  [Name in keyof Mutations & string]: Mutations[Name] extends (
    context: any,
    counts: conflux.JobCounts,
    ...args: Args
  ) => void
    ? Name
    : never
}[keyof Mutations & string]

/** The last parameters of `each`, for a mutation with the arguments `Args`. */
type JobParameters<Scheduled, Args extends unknown[]> = [] extends Args
  ? [args?: Args, options?: conflux.JobOptions<JobDoneName<Scheduled, Args>>]
  : [args: Args, options?: conflux.JobOptions<JobDoneName<Scheduled, Args>>]

declare namespace conflux {
  /**
   * Gives `read`, `also`, `find`, `count` and `each` the types of the application's rooms and tables, and makes `room` a string in each context:
   *
   *     declare module 'conflux' { interface Register { rooms: typeof rooms } }
   *
   * With `rooms = true`, give the type of the container's module.
   */
  interface Register {}

  /** The access of methods and views to other rooms. One call or view may reach 16 rooms, including its own. */
  interface Reading {
    /**
     * Returns the state of another room, or its initial state if the room does not exist. The result is read-only, and in a method it is
     * the provisional state. No permission is checked, so build the name from the state.
     */
    read<Name extends string>(
      room: Reachable<Name>,
    ): 0 extends 1 & Registered ? any : Readonly<StateOf<Target<Name>>>
  }

  /**
   * The lookups of a call in the tables of all rooms. They see the state before the running mutation, and need a script with rooms.
   * `docs/reference/lookups.md` has the rules and limits.
   *
   * With {@link Register}, TypeScript checks the table, the conditions and the index. Declare the tables with `checkedTables` or `as const`.
   */
  interface Lookups {
    /**
     * Returns the matching rows, in the order of the index. The conditions are values for the first columns of an index. The next column
     * may have the bounds `gt`, `gte`, `lt` or `lte`.
     */
    find<Name extends TableName, const Where extends Conditions<TableNamed<Name>>>(
      table: Name,
      conditions: Indexed<TableNamed<Name>, Where, 'lookup'>,
      options?: LookupOptions,
    ): Row<Name>[]
    /** Returns the number of the rows that match. It takes the same conditions as `find`. */
    count<Name extends TableName, const Where extends Conditions<TableNamed<Name>>>(
      table: Name,
      conditions: Indexed<TableNamed<Name>, Where, 'lookup'>,
      options?: LookupOptions,
    ): number
  }

  /** The options of `find` and `count`. */
  interface LookupOptions {
    /** Stops after this many rows. Without it, the call fails if too many rows match. */
    limit?: number
    /** Reverses the order of the index. */
    desc?: boolean
  }

  /** A row of the table `Name`, as `find` returns it: `room`, the `$` parts of the path, and the columns. A missing field is `null`. */
  type Row<Name extends TableName> = TableNamed<Name>['row']

  /** A JSON value. */
  type Json =
    | null
    | boolean
    | number
    | string
    | readonly Json[]
    | { readonly [name: string]: Json | undefined }

  /** The third argument of the reducer, and a part of a method's context. Its values are the same on every node. */
  interface World {
    /** The index of the action: 1, 2, 3 and so on. */
    readonly index: number
    /** The leader's wall clock, in milliseconds since 1970. Use it for dates. */
    readonly time: number
    /**
     * How long the cluster has served, in milliseconds. This clock never goes back, and it pauses while there is no leader. Use it for
     * leases and timeouts.
     */
    readonly elapsed: number
    /** The id of the node that received the call. */
    readonly origin: string
    /** Returns a random number that is at least 0 and less than 1. */
    random(): number
    /** Returns a version 4 UUID, from the same source as `random`. */
    uuid(): string
  }

  /**
   * The first argument of a method.
   *
   * Methods get no context in Node or in a page's store if the container has no `initialState`. They also get none in a CommonJS script,
   * unless the script was compiled from an ES module and declares a context. Such methods get only the caller's arguments, and use
   * `this.getProvisionalState()`: see {@link Judging}.
   */
  interface Context<State> extends World, Reading, Lookups {
    /** The provisional state, against which the method validates the call. It is read-only. */
    readonly state: Readonly<State>
    /** The id of the user who calls, or `null` for an operator, a timer or the application itself. */
    readonly caller: string | null
    /** The room of the call, or `null` if the container has no rooms. With {@link Register}, its type is `string`. */
    readonly room: OwnRoom
    /** The user's claims, or `null` if there is no user. */
    readonly claims: Claims | null
    /**
     * Queues a method of another room, which runs after this one, for the same caller and on the state before the call. All actions are
     * then applied together. If one method rejects or fails, so does the call. A method must be the call's only function in its room.
     *
     * A script may also queue mutations, even several in one room or in its own. Each gets the state that the earlier one has left.
     */
    also<Name extends string, Method extends MethodName<Target<Name>>>(
      room: Reachable<Name>,
      method: Method,
      ...more: [] extends ArgumentsOf<Target<Name>, Method>
        ? [args?: ArgumentsOf<Target<Name>, Method>]
        : [args: ArgumentsOf<Target<Name>, Method>]
    ): void
    /** Rejects the call, and does not return. The caller gets `message`, and the optional JSON in `data`. */
    reject(message?: string, data?: Json): never
  }

  /**
   * The first argument of a mutation. The guide is `docs/guide/scripts.md`.
   *
   * TypeScript checks the names and arguments of `schedule`, `run` and a job's `done` if you give their types:
   *
   *     type Call = MutationContext<State, { remind(call: Call, id: string): void }, { mail: { to: string } }>
   *
   * `Scheduled` has the mutations that timers, effects and the ends of jobs may run. `Effects` has the type of the arguments for each kind of effect.
   */
  interface MutationContext<State, Scheduled = Functions, Effects = Record<string, unknown>> extends Omit<
    Context<State>,
    'state'
  > {
    /** A draft of the provisional state. Change it in place. The changes count unless the call is rejected or fails. */
    readonly state: State
    /**
     * Runs a mutation of this room, without a caller, once the wall clock reaches `time`, in milliseconds since 1970. A timer with the same
     * `id` is replaced. If the mutation rejects, the timer is removed. If it fails, it is tried again after growing pauses.
     */
    schedule<Name extends keyof Scheduled & string>(
      id: string,
      time: number,
      mutation: Name,
      ...more: [] extends ArgumentsAfterContext<Scheduled[Name]>
        ? [args?: ArgumentsAfterContext<Scheduled[Name]>]
        : [args: ArgumentsAfterContext<Scheduled[Name]>]
    ): void
    /** Removes the timer with this id, or the effect or job for which `run` or `each` has returned it. It does nothing if there is none. */
    cancel(id: string): void
    /**
     * Returns the time of the timer with this id, the kind of the open effect, the counts of the open job, or `null` if there is none. Ask
     * this in place of storing a flag, which an import or a rejection could leave without its timer.
     */
    pending(
      id: string,
    ):
      | { time: number; kind?: undefined; rooms?: undefined; rejected?: undefined }
      | { kind: string; time?: undefined; rooms?: undefined; rejected?: undefined }
      | (JobCounts & { time?: undefined; kind?: undefined })
      | null
    /** Starts an effect once the call is committed, and returns the effect's id. The guide is `docs/guide/effects.md`. */
    run<Kind extends keyof Effects & string>(
      kind: Kind,
      ...more: null extends Effects[Kind]
        ? [args?: Effects[Kind], options?: RunOptions<DoneName<Scheduled, any>, ProgressName<Scheduled, any>>]
        : [
            args: Effects[Kind],
            options?: RunOptions<DoneName<Scheduled, Effects[Kind]>, ProgressName<Scheduled, Effects[Kind]>>,
          ]
    ): string
    /**
     * Starts a job once the call is committed, and returns the job's id. The job runs a mutation without a caller, once in each room that
     * has a matching row. The conditions are values for all columns of an index. It needs a script with rooms. See `docs/reference/jobs.md`.
     */
    each<
      Name extends TableName,
      const Where extends Conditions<TableNamed<Name>>,
      Mutation extends keyof JobMutations<Name> & string,
    >(
      table: Name,
      conditions: Indexed<TableNamed<Name>, Where, 'job'>,
      mutation: Mutation,
      ...more: JobParameters<Scheduled, ArgumentsAfterContext<JobMutations<Name>[Mutation]>>
    ): string
  }

  /** The options of `each`. */
  interface JobOptions<Name = string> {
    /** The internal mutation that runs in the starting room after the job. It gets the {@link JobCounts}, and then the job's arguments. */
    done?: Name
  }

  /** The outcome of a job. */
  interface JobCounts {
    /** The number of rooms in which the mutation has succeeded. */
    rooms: number
    /** The number of rooms in which it has rejected. */
    rejected: number
  }

  /** The first argument of `beforeMutation`, which can read and reject, but changes nothing. */
  interface BeforeMutationContext<State> extends Omit<ViewContext<State>, 'state' | 'reject'>, Lookups {
    /** The state that the mutation would get. It is read-only. */
    readonly state: Readonly<State>
    /** The leader's wall clock, in milliseconds since 1970. */
    readonly time: number
    /** How long the cluster has served, in milliseconds. */
    readonly elapsed: number
    /** Rejects the call, and does not return. The caller gets `message`, and the optional JSON in `data`. */
    reject(message?: string, data?: Json): never
  }

  /** The options of `run`. */
  interface RunOptions<Name = string, Progress = string> {
    /** The internal mutation that gets the {@link EffectOutcome} and the effect's arguments. Without it, an error is only logged. */
    done?: Name
    /** The `elapsed` time at which the leader gives up. Default: never. */
    until?: number
    /** The number of attempts, under all leaders, after which the leader gives up. Default: no limit. */
    attempts?: number
    /** The internal mutation that gets an {@link EffectProgress} and the effect's arguments, when an attempt begins and when it has parts. */
    progress?: Progress
  }

  /** The parts that an attempt has passed to its function `progress`. */
  interface EffectProgress<Part = Json> {
    /** The number of the attempt, from 1. */
    attempt: number
    /** The new parts, in order. The list is empty exactly when the attempt begins. */
    parts: Part[]
  }

  /** The action of a mutation, as subscribers get it. */
  interface MutationAction<Result = unknown> {
    /** The name of the mutation. */
    type: string
    /** The value that it has returned, if any. */
    result?: Result
    /** The change of the room's state, as a JSON patch. `docs/reference/mutations.md` describes the format. */
    patch: {
      op: 'add' | 'remove' | 'replace' | 'keep'
      path: string
      value?: Json
      before?: string
      runs?: number[]
    }[]
  }

  /** Facts about a user that the login vouches for, such as a role. For a JSON Web Token, they are its payload. */
  type Claims = { readonly [name: string]: Json | undefined }

  /** The first argument of views. A run that reads neither `caller` nor `claims` is shared by all users. */
  interface ViewContext<State> extends Reading {
    /** The committed state. */
    readonly state: Readonly<State>
    /** The room that is viewed, or `null` if the container has no rooms. With {@link Register}, its type is `string`. */
    readonly room: OwnRoom
    /** The id of the user for whom the view runs. */
    readonly caller: string
    /** The claims of that user. */
    readonly claims: Claims
    /** Refuses to show the view. */
    reject(message?: string, data?: Json): never
  }

  /** The argument of `sample`, which generates a call for `conflux sim`. */
  interface SampleContext<State> extends Reading {
    /** The latest committed state of the call's room. Other calls may change it before this call runs. */
    readonly state: Readonly<State>
    /** The room of the call, or `null` if the container has no rooms. With {@link Register}, its type is `string`. */
    readonly room: OwnRoom
    /** The id of the user who makes the call if it is public, or `null` for an operator. */
    readonly caller: string | null
    /** The claims of that user, or `null` for an operator. */
    readonly claims: Claims | null
    /** Returns a random number from 0 to less than 1, which follows from the simulation's seed. */
    random(): number
  }

  /** A user whom the application has authenticated. */
  interface User {
    /** The user's id: 1 to 512 bytes. */
    caller: string
    /** A JSON object of at most 16 KiB. */
    claims?: object
  }

  /** The user whom `authenticate` has found for a token. */
  interface SignedIn extends User {
    /** When the socket ends unless the page renews its token, in milliseconds since 1970. */
    expires?: number
  }

  /** The options of the users' port. At least one of `guests`, `issuer` and `authenticate` is required. The guide is `docs/operating/users-port.md`. */
  interface UsersOptions {
    /** The address at which the port listens. Default: 127.0.0.1. */
    host?: string
    /** The number of the port. Default: any free port. */
    port?: number
    /** A directory with a single-page application to serve, too. */
    www?: string
    /** The paths of the PEM files with which the port speaks TLS. They are read again when they change. */
    tls?: { cert: string; key: string }
    /** Gives pages the text and location of each failure, as `conflux dev` does. These can hold secrets. */
    revealErrors?: boolean
    /** Admits pages without a token. */
    guests?: boolean
    /**
     * The login services whose JSON Web Tokens are accepted, each as for `--issuer`: `[NAME=]ISS`, then settings. Callers' ids are
     * `NAME:sub`. `docs/guide/sign-in.md` shows a line for each provider.
     */
    issuer?: string | readonly string[]
    /** The accepted values of `aud`. Required for an issuer without a setting of its own, such as `aud=` or `azp=`. */
    audience?: string | readonly string[]
    /** The path of a file with the key of the only issuer, or of the one with `jwks=file`: a JWK, a JWKS, a PEM public key or a shared secret. */
    issuerKey?: string
    /**
     * Verifies a token, in place of `issuer`. Returns `null` to refuse it. If it throws or takes more than 5 seconds, the page tries
     * again later.
     */
    authenticate?: (token: string) => SignedIn | null | undefined | PromiseLike<SignedIn | null | undefined>
    /** The origins of other sites whose pages may connect, such as `https://app.example`. `*` admits all. */
    origins?: string | readonly string[]
    /** The IP addresses or ranges of the proxies that may state users' addresses in `X-Forwarded-For`. */
    trustedProxies?: string | readonly string[]
    /** The path of a file with the secret by which your web server may state its visitors' addresses, as for `--web-key-file`. */
    webKeyFile?: string
    /** The limits on sockets, views and messages. */
    limits?: UserLimits
  }

  /** The limits that one users' port applies. */
  interface UserLimits {
    /** Sockets in all. Default: 16,384. */
    socketsMax?: number
    /** Sockets of one user. Default: 16. */
    userSocketsMax?: number
    /** Sockets from one address. Default: 256. */
    addressSocketsMax?: number
    /** Open views on one socket. Default: 1,024. */
    viewsMax?: number
    /** The size of a page's message, in bytes. Default: 65,536. */
    messageBytesMax?: number
    /** Messages per second from one user. A failed call counts as 100. Default: 100. */
    userRate?: number
    /** Messages per second from one address. Default: 500. */
    addressRate?: number
  }

  /** `this` in methods, if there is no `initialState`. */
  interface Judging<State> extends World {
    /** Returns the state against which the call is validated. */
    getProvisionalState(): State
    /** The room of the call, or `null` if the container has no rooms. */
    readonly room: string | null
    /** Rejects the call, and does not return. The caller gets `message`, and the optional JSON in `data`. */
    reject(message?: string, data?: Json): never
  }

  /**
   * How the nodes reach each other. `docs/operating/channels.md` explains the choices.
   *
   * | `name` | required | optional |
   * |-|-|-|
   * | `'memory'` | | `channelName` |
   * | `'tcp'` | `listen` | `peers` (addresses by node id), `advertise`, `tls: { cert, key, ca }`, `clusterKey`, `insecure` |
   * | `'redis'` | | `connectionString`, `channelName`, `cert`, `key`, `clusterKey`, `ca`, `insecure` |
   * | `'relay'` | `url` | `token`, `clusterKey`, `ca`, `insecure` |
   * | `'socket.io'` | `host` | `channel`, `token`, `clusterKey`, `ca`, `insecure` |
   *
   * `connectionString` defaults to the variable `REDIS_URL`, or else to this machine. `cert`, `key` and `ca` are the paths of PEM files.
   * `clusterKey` is a secret of at least 16 bytes, which is the same on all nodes. The nodes of one user on one machine need none.
   * `insecure: true` allows a channel without certificates or a key, even between machines.
   */
  type Channel =
    /** Connects nodes within this process. */
    | { name: 'memory'; channelName?: string }
    /** Connects through a Redis server, by default `REDIS_URL` or else localhost. `cert` and `key` are the files of a client certificate. */
    | ({
        name: 'redis'
        connectionString?: string
        channelName?: string
        cert?: string
        key?: string
      } & Signed)
    /** Connects through a relay, such as a server with `attachRelay`: `ws://HOST:PORT/ROOM`. */
    | ({ name: 'relay'; url: string; token?: string } & Signed)
    /** The relay channel in the syntax of conflux 1. */
    | ({ name: 'socket.io'; host: string; channel?: string; token?: string } & Signed)
    /** Connects nodes directly. Each node listens, and knows at least one peer. */
    | {
        name: 'tcp'
        listen: string
        peers?: Record<string, string>
        advertise?: string
        /** Paths of PEM files. */
        tls?: { cert: string; key: string; ca: string }
        /** The key that the nodes prove to each other: at least 16 bytes. Without `tls` or `insecure`, it defaults to a key of this user. */
        clusterKey?: string
        /** Needs no certificates and no key, even if other machines can reach the node. */
        insecure?: boolean
      }

  /** The options of the channels that pass through a server. */
  interface Signed {
    /** The key that signs messages: at least 16 bytes, the same on each node. Required if the server is on another machine. */
    clusterKey?: string
    /** The path of a PEM file with the authorities that sign the server's certificate. */
    ca?: string
    /** Needs no key, even if the server is on another machine. */
    insecure?: boolean
  }

  /** The options of a node. Pass them to `conflux()` in one object with the exports of the {@link Container}. */
  interface NodeOptions {
    /** The name of this node, unique within the cluster. */
    id: string
    /** The number of nodes that found the cluster, which must be a majority of this node and its `peers`. It or `founders` is required. */
    clusterSize?: number
    /** The ids of the founding nodes, as an alternative to `clusterSize`. */
    founders?: string[]
    /** Joins a cluster without a vote, and never founds one. It needs neither `clusterSize` nor `founders`. */
    learner?: boolean
    /** How the nodes communicate. */
    channel: Channel
    /** The node's data directory. Without the option, or with `false`, the node keeps its data in memory. The value `undefined` is an error. */
    disk?: string | false
    /**
     * Accepts a data directory that was copied or moved, if the original is gone for good. The node joins as a new one, with its data. See
     * `docs/operating/backups.md`. Default: false.
     */
    moved?: boolean
    /** A name for this machine, if its machine id is not stable, as in a Docker container. Default: the machine's id. */
    machine?: string
    /**
     * How long a leader must be silent before another node takes over, in milliseconds. Default: 300 to 500.
     * `docs/reference/node-options.md` explains the timing.
     */
    electionTimeout?: { min: number; max: number }
    /** The interval between an idle leader's heartbeats, in milliseconds. Default: 50. */
    heartbeatInterval?: number
    /** The timeout of a perform that does not set its own, in milliseconds. Default: 10,000. */
    timeout?: number
    /** How long the cluster remembers a request id, or the last call of a client, in milliseconds. Default: 300,000. */
    requestIdTime?: number
    /** The maximum number of request ids and clients that the cluster remembers. Default: 1,048,576. */
    requestIdsMax?: number
    /** Records the method, arguments and caller of each call for `log`, while this node leads. Default: false. */
    audit?: boolean
    /**
     * Keeps the history in the data directory, up to an age, a size or both: `'7d'`, `'12h'`, `'30m'`, `'500MB'`, `'7d,2GB'`. It needs
     * `disk`. By default, the history is in memory.
     */
    history?: string
    /**
     * Purges continuously while this node leads, so that no member keeps anything for more than this many milliseconds after it has left
     * the state. The value is at least 10,000. By default, the node never purges by itself.
     */
    forgetAfter?: number
    /**
     * Sends a continuous, encrypted backup to `'s3://BUCKET/PREFIX'` or to a directory while this node leads. The `AWS_` variables give the
     * credentials. See `docs/operating/continuous-backup.md`.
     */
    keep?: string
    /** The file with the key of that backup. Further lines are older keys. */
    keepKeyFile?: string
    /** How often the leader uploads the newly committed calls, in milliseconds. Default: 1,000. */
    keepEvery?: number
    /** How far back a restore can go, in milliseconds. Default: 14 days. */
    keepFor?: number
    /** The exports of a file with server functions. `listenForUsers` serves its `fetch`. See `docs/guide/server.md`. */
    server?: Server
    /**
     * The version of the container, a positive integer. It must be higher than that of `previous`. The `version` of a script counts only if
     * the script also exports `migrate`. Default: 1.
     */
    version?: number
    /** Identifies the code when nodes compare their containers. Default: the source text of `methods`, `internal` and `reduce`. */
    code?: string
    /**
     * The container that the cluster has run so far, unedited. The cluster upgrades once all voters run this program.
     *
     * If the container has rooms, `previous` must have rooms, too. With kinds of room, `previous` is the whole earlier application, and a
     * new top-level key of a state needs a new version.
     */
    previous?: Container | Application
    /** Whether the development check runs. Default: true, unless NODE_ENV is "production". */
    check?: boolean
    /** The function for each kind of effect. It runs while this node leads, so give every voter the same functions. */
    runEffects?: Record<string, EffectFunction>
    /**
     * How long an attempt may take before it is aborted and retried, in milliseconds, for each kind of `runEffects`: `{ mail: 120_000 }`.
     * The most is a day. Default: 30,000.
     */
    effectTimeouts?: Record<string, number>
    /** How many effects of each kind may run at once. Default: 64. */
    effectsRunningMax?: number
    /** Lets a restored or recovered cluster run effects and write its continuous backup, if it has this `generation`. */
    releaseEffects?: number
    /** The number of rooms at which users can create no more. Default: 100,000. */
    roomsMax?: number
    /** The number of rooms above which the least recently called ones sleep on disk. By default, none does. */
    roomsAwake?: number
    /** The size of a room's JSON above which users' calls in that room fail, in bytes. Default: 67,108,864 (64 MiB). */
    roomBytesMax?: number
  }

  /** Work outside the cluster, which the leader runs at least once while the committed state lists it. See `docs/guide/effects.md`. */
  interface Effect {
    /** The kind: a key of `runEffects`, or `room` to perform `args: { room, method, args }` in another room. */
    run: string
    /** Any JSON. Default: `null`. */
    args?: unknown
    /** The internal method that gets the effect's id and its `EffectOutcome`. Its action must remove the effect. */
    method: string
    /** The `elapsed` time at which the leader gives up. Default: never. */
    until?: number | null
  }

  /** How an effect ended. After an `error`, an earlier attempt may still have succeeded. */
  type EffectOutcome<Result = Json> =
    | { result: Result; error?: undefined }
    | { result?: undefined; error: string }

  /**
   * Makes one attempt at an effect. It is a function of `runEffects`, or of a server's `effects`. It runs at the leader, and may be async.
   * `restore` and `recover` never call it.
   *
   * | If the function | then |
   * |-|-|
   * | returns JSON or nothing | the effect's method gets `{ result }`. Nothing becomes `null`. A value with `toJSON`, such as a `Date`, is converted. An instance of a class becomes a plain object. |
   * | returns another value, or more than 1,048,576 characters of JSON | the effect ends, and its method gets an `error` which says that the work was done. |
   * | throws | the leader retries the effect, with growing pauses. |
   * | throws an error with `retryAfter` | the leader retries the effect, and attempts no effect of this kind for that many milliseconds, up to an hour. |
   * | throws an error with `permanent: true` | the effect ends, and its method gets `{ error }` with the error's message. |
   */
  type EffectFunction = (args: any, context: EffectContext) => unknown

  /** The second argument of an {@link EffectFunction}. */
  interface EffectContext extends ServerEffectContext {}

  /** A call that the leader performs by itself once `elapsed` reaches `at`. */
  interface Wake {
    /** The value of the clock `elapsed` at which the call is due. */
    at: number
    /** The name of the method. */
    method: string
    /** The arguments of the method. */
    args?: readonly unknown[]
  }

  /** Like `Wake`, but for a wall-clock `time` in milliseconds since 1970, which also advances while the cluster is down. */
  interface WakeAtTime extends Omit<Wake, 'at'> {
    /** The wall-clock time at which the call is due. */
    time: number
  }

  /** A part of each room's state, as rows. `docs/reference/tables.md` has the types and limits. `checkedTables` of `conflux/checked` compares tables with the type of the state. */
  interface Table {
    /** The path of the entries, such as `issues.$id`. Each `$` part stands for every key or position, and becomes a column. */
    from: string
    /** The type of each field that is copied: `text`, `name`, `integer`, `real`, `boolean` or `json`. A `roomId` has the id of the room. */
    columns?: Readonly<Record<string, string>>
    /** The indexes, each as a list of columns. */
    indexes?: readonly (readonly string[])[]
    /**
     * The columns in which no two rows of all rooms may have the same values. A call that would add a duplicate is rejected with `message`.
     * Each entry also declares an index. It needs a script with rooms.
     */
    unique?: readonly { columns: readonly string[]; message: string }[]
    /** The text columns whose words can be searched. */
    search?: readonly string[]
  }

  /** A select. The type of the same name in `conflux/users` describes the options, and gives pages the type of the rows. */
  interface Select<State = any> {
    /** One statement, a list of its parts, or several statements by name. */
    sql: string | readonly SqlPart[] | Readonly<Record<string, string>>
    /** With `'all'`, the SQL sees the rows of all rooms. By default, it sees only those of the select's own room. */
    rooms?: string
    /** Runs like a view. It rejects a user who may not ask, and otherwise returns the parameters of the SQL. */
    params?: (context: ViewContext<State>, ...args: any[]) => object | false | null | undefined
    /** Admits every user to a select without `params`. */
    public?: boolean
    /** Declares that the SQL reads a whole table on purpose. */
    scans?: boolean
  }

  /** The optional functions of a container. */
  interface Hooks<State> {
    /** Returns the next scheduled call for a state, or `null` if there is none. */
    wake?: (state: State) => Wake | WakeAtTime | null | undefined
    /** Returns the open effects by their ids, which come from `uuid()`. It needs `internal`. */
    effects?: (state: State) => Readonly<Record<string, Effect>> | null | undefined
    /**
     * Returns the ids of the users whom the state records as present. When other users are present, the leader calls
     * `internal.presence(context, arrived, left)`.
     */
    present?: (state: State) => readonly string[]
    /** Short-lived values between users, such as cursors. Each function checks one on the committed state, and returns its value. They need `views`. */
    signals?: Record<string, (context: ViewContext<State>, ...args: any[]) => unknown>
    /** Returns whether a user receives a signal. Without it, no user does. */
    audience?: (context: ViewContext<State>, signal: string) => boolean | null | undefined
    /** Returns whether a room has ended. The leader removes it once it has no open effects. It needs `rooms`. */
    ended?: (state: State) => boolean | null | undefined
    /**
     * Returns `false`, a message or an `Error` if the state is invalid. In a node, the development check and upgrades call it. With rooms,
     * it gets one room at a time. See `docs/guide/testing.md`.
     */
    invariant?: (state: State) => boolean | string | Error | null | undefined | void
    /** Converts a state of the given earlier version. With rooms, it gets one room at a time. See `docs/guide/changing-a-container.md`. */
    migrate?: (state: any, version: number) => unknown
    /** Returns a random call `[name, ...args]` for `conflux sim`, or `null`. A node does not use it. */
    sample?: (context: SampleContext<State>) => readonly unknown[] | null
    /** Changes all that a user must not know, for the leak check of `conflux sim`. A node does not use it. */
    disguise?: (
      state: State,
      caller: string,
      random: () => number,
      claims: Claims,
      real: Reading & { room: string | null },
    ) => State | void
    /** Like `invariant`, for all rooms by name. Only `conflux/testing`, `conflux sim` and `conflux check` call it. */
    invariantOfAll?: (
      rooms: Readonly<Record<string, State>>,
    ) => boolean | string | Error | null | undefined | void
    /** The parts of the state that each node copies into SQLite. */
    tables?: Readonly<Record<string, Table>>
    /** Views whose values come from fixed SQL over the tables. A page opens or queries a select as it does a view. */
    selects?: Readonly<Record<string, Select<State>>>
    /** The methods that the leak check skips. A node does not use it. */
    revealing?: readonly string[]
  }

  /**
   * The exports of a container. A script exports these names, and in Node you pass them as options to `conflux()`. It needs `mutations` and
   * `initialState`, or `methods` and `reduce`. All functions are synchronous, and states, actions and arguments are JSON. The guide is `docs/guide/scripts.md`.
   */
  interface Container extends Hooks<any>, Pick<NodeOptions, 'version' | 'code' | 'previous'> {
    /**
     * With `true`, each room has a state of its own, and all other functions see the state of one room. For several kinds of room, see
     * {@link Application}.
     */
    rooms?: boolean
    /**
     * The first state. The default is the result of `reduce(undefined, null)`, or else the result of the action
     * `{ type: '@@conflux/INIT' }`.
     */
    initialState?: unknown
    /**
     * The mutations by name, each a function `(context, ...args)` that gets a {@link MutationContext}. A mutation runs on the leader. It
     * changes the state in place and may return a result, or it rejects the call.
     */
    mutations?: Functions
    /** The mutations that users may not call. */
    internalMutations?: Functions
    /**
     * Runs before each public mutation or method that has a caller, also through `also`. It gets the name and the unchecked arguments, may
     * reject the call, and must return nothing. Only a script can have it.
     */
    beforeMutation?(context: BeforeMutationContext<any>, name: string, args: readonly unknown[]): void
    /**
     * The methods by name, each a function `(context, ...args)` that gets a {@link Context}. A method runs on the leader. It returns an
     * action, returns `null` if there is nothing to do, or rejects the call.
     */
    methods?: Functions
    /** The methods that users may not call. This export counts only beside `views` or `effects`, or with rooms. */
    internal?: Functions
    /**
     * The views by name, each a function `(context, ...args)` that gets a {@link ViewContext} and returns what a user may see. Without
     * views, the container admits no users. Half a surrogate pair in a value or a key, as `name[0]` can leave, becomes U+FFFD.
     */
    views?: Functions
    /** Applies an action, on every node. It returns the next state, or changes the state in place. The third argument is a {@link World}. */
    reduce?: (state: any, action: any, world: any) => unknown
  }

  /** An application with kinds of room. The part of a room's name before the first `/` selects its container. */
  interface Application<All extends Kinds = Kinds> extends Pick<
    NodeOptions,
    'version' | 'code' | 'previous'
  > {
    /** The container of each kind. Of a container's other exports, only `version`, `sortRoom` and `invariantOfAll` may stand beside it. */
    rooms: All
    /** In an upgrade from `rooms: true`, returns a room's new name, or `null` to drop the room. */
    sortRoom?: (name: string, state: any) => string | null
    /** An invariant of all rooms by name. Only `conflux/testing`, `conflux sim` and `conflux check` call it. */
    invariantOfAll?: Hooks<any>['invariantOfAll']
  }

  /** A container, a node's id and its directory. The other options of a node are accepted, too. */
  interface RecoveryOptions extends Container, Partial<Omit<NodeOptions, 'version' | 'code' | 'previous'>> {
    /** The name of the new cluster's only node. */
    id: string
    /** The data directory of that node. */
    disk: string
    /** Continue with data written by different code. Unless that code is in `previous`, this code reduces the stored actions. */
    changed?: boolean
    /** With `changed`: continue although this code does not fit the data, which may mean that data is lost. */
    force?: boolean
  }

  /** Like {@link RecoveryOptions}, for an application with kinds of room. */
  type KindsRecoveryOptions = Application & Omit<RecoveryOptions, keyof Container>

  /** The start of a new cluster. */
  interface Recovered {
    /** The last index in the recovered history. */
    index: number
    /** The term of the last entry. Recover from the node with the highest term, and among those the highest index. */
    term: number
    /** The generation of the new cluster. Pass it as `releaseEffects` to let the cluster run effects. */
    generation: number
    /** The voters of the old cluster. They vote again once they have joined with empty directories. */
    voters: string[]
    /** With `changed`: the types of stored actions that have no effect with this code. */
    ignored: { type: string; count: number }[]
    /** With `changed`: the ways in which this code does not fit the data. */
    findings: string[]
  }

  /** A continuous backup. The other options of a node are accepted, too. */
  type BackupOptions = (Container | Application) &
    Partial<NodeOptions> & {
      keep: string
      keepKeyFile: string
      /** The directory in which sleeping rooms are stored meanwhile. Default: beside `disk` for a restore, and otherwise the system's. */
      scratch?: string
    }

  /** A `Date`, milliseconds since 1970, a time with its zone, or an age such as `'24h'`. */
  type PastTime = Date | number | string

  /**
   * Starts a new cluster of one node from the continuous backup, as of `time` or `index`, or with its latest state. Open the node afterwards. `time` in
   * the result is the time of the last restored change.
   */
  function restore(
    options: BackupOptions & { id: string; disk: string; time?: PastTime; index?: number },
  ): Promise<Recovered & { time: number }>
  /** Starts a new cluster of one node from a backup, in an empty directory. Open the node afterwards. */
  function restore(options: (RecoveryOptions | KindsRecoveryOptions) & { backup: string }): Promise<Recovered>
  /**
   * Reads the state or one room from the continuous backup. With `prefix` or an array in `room`, the state is an object of all the rooms that they name.
   * With `output`, those rooms go to that new file instead, for `conflux import`. The state is migrated for the given container, and `time` is that of its last change.
   */
  function readBackup(
    options: BackupOptions & {
      time?: PastTime
      index?: number
      room?: string | string[]
      prefix?: string | string[]
      output?: string
    },
  ): Promise<{ index: number; time: number; state: any }>
  /**
   * Replays the calls between the last two bases, or with `all` between all bases, and compares the digests. Rejects if the latest state cannot be restored.
   * The backup is good if `problems` is empty.
   */
  function verifyBackup(options: BackupOptions & { all?: boolean }): Promise<{
    index: number
    time: number
    earliest: number
    /** The number of earlier bases that were not read, because `all` was not set. */
    skippedBases: number
    compared: number[]
    notes: string[]
    problems: string[]
  }>
  /** Starts a new cluster of one node from its directory, after the majority is lost for good. Open the node afterwards. */
  function recover(
    options: (RecoveryOptions | KindsRecoveryOptions) & { dryRun?: boolean; ignoreActions?: boolean },
  ): Promise<Recovered>

  /** An error with a machine-readable `code`. */
  interface ConfluxError extends Error {
    /**
     * Why the call failed. `docs/errors.md` explains the common errors.
     *
     * `not_held` means that the node does not retain the requested state. `history_failed` means that the node could not read its history,
     * or could not reduce it again.
     */
    code:
      | 'rejected'
      | 'failed'
      | 'unknown_method'
      | 'never_proposed'
      | 'unknown'
      | 'not_visible'
      | 'conflict'
      | 'closed'
      | 'undecided'
      | 'forgotten'
      | 'not_possible'
      | 'not_held'
      | 'rooms_sleep'
      | 'history_failed'
      | 'invalid'
    /** For the code `failed`: the id by which `conflux failures` finds the report. */
    id?: string
    /** For a rejection: the index of the state that the method saw. */
    index?: number
    /** For a rejection: the data that the method passed with the message. */
    data?: Json
    /** Pass it to `outcome` to query the result. */
    requestId?: string
    /** For `unknown_method`: the names of the methods. */
    methods?: string[]
    /** For `not_held`: how far back the history reaches. */
    history?: History
  }

  /** How far back a node's history reaches. */
  type History = timeline.History
  /** Selects calls from the log. */
  type LogQuery = timeline.LogQuery
  /** One call in the log. */
  type LoggedCall<Action = any> = timeline.LoggedCall<Action>
  /** The result of `log`. */
  type LogPage<Action = any> = timeline.LogPage<Action>
  /** The result of `stateAt`. */
  type PastState<State = any> = timeline.PastState<State>
  /** The result of `diff`. */
  type StateDiff = timeline.StateDiff
  /** The result of `dryRun`. */
  type DryRun<Action = any> = timeline.DryRun<Action>

  /**
   * An event of `subscribe` and `changes`. Each action gives `{ index, action, state }`. If actions were missed, the event is
   * `{ index, state, reset: true }`, and you continue from that state.
   */
  type Change<State, Action> =
    | { index: number; action: Action; state: State; reset?: undefined }
    /** Actions were missed: continue from this state. */
    | { index: number; action?: undefined; state: State; reset: true }

  /**
   * An event of `subscribe` and `changes` in a container with rooms. `state` has all rooms, and reading it takes time in proportion to
   * their number. Reading `roomState` does not build `state`.
   *
   * | event | meaning |
   * |-|-|
   * | `{ index, room, action, roomState, state }` | An action was applied. `roomState` is the state of that room after the action. |
   * | `{ index, room, action, roomState, state, parts }` | An action has changed other rooms. `parts` has `{ room, action, roomState }` for each changed room. `action` is the part in the room of the call, or `null`, and is what `perform` returns. |
   * | `{ index, room, removed: true, state }` | The leader removed a room that had ended. |
   * | `{ index, reset: true, state }` | Actions were missed, or an import has replaced a room. Continue from this state. |
   */
  type RoomChange<State, Action> = { index: number; readonly state: Record<string, State> } &
    /** `roomState` is the state of this room after the action. If the call has changed other rooms, `parts` has all, and `action` may be `null`. */
    (
      | {
          room: string
          action: Action
          roomState: State
          parts?: { room: string; action: Action; roomState: State }[]
          removed?: undefined
          reset?: undefined
        }
      | {
          room: string
          action?: undefined
          roomState?: undefined
          parts?: undefined
          removed: true
          reset?: undefined
        }
      /** Actions were missed: continue from this state. */
      | {
          room?: undefined
          action?: undefined
          roomState?: undefined
          parts?: undefined
          removed?: undefined
          reset: true
        }
    )

  /**
   * With `roomsAwake`, a room has left `state` to sleep (`asleep: true`), or has returned to it (`loaded: true`). The room's own state is
   * unchanged. To get this type for the events, call `subscribe<SleepChange<State>>`. See `docs/guide/sleeping-rooms.md`.
   */
  type SleepChange<State> = {
    index: number
    readonly state: Record<string, State>
    room: string
    action?: undefined
    parts?: undefined
    removed?: undefined
    reset?: undefined
  } & (
    | { asleep: true; loaded?: undefined; roomState?: undefined }
    | { asleep?: undefined; loaded: true; roomState: State }
  )

  /** The counters of one kind of effect. Only the leader has open effects. */
  interface EffectStatus {
    /** The name of the kind. */
    kind: string
    /** The number of open effects. */
    open: number
    /** The number of effects with an attempt that is running. */
    running: number
    /** The open effects that have failed at least once, or that this node cannot run. `problem` says why. */
    stuck: number
    /** Why effects are stuck, or `null`. */
    problem: string | null
    /** How long this leader has had the oldest open effect. */
    oldestMs: number
    /** Attempts that succeeded. */
    succeeded: number
    /** Attempts that failed. */
    failed: number
    /** Effects that ended with an error. */
    givenUp: number
  }

  /** A room, method or view, and the time that it took. */
  interface Busy {
    /** The name of the room, method or view. */
    name: string
    /** Its share of the elapsed time. 1 equals one processor. */
    share: number
    /** For a view: how often it ran, how often a run was skipped, and the mean time of a run. */
    runs?: { count: number; skipped: number; mean_ms: number }
  }

  /** The status of a node and of its cluster, as that node sees it. */
  interface Status {
    /** The name of this node. */
    id: string
    /** The part that this node has in the cluster now. */
    role: 'waiting' | 'leader' | 'follower' | 'candidate' | 'learner' | 'stopped'
    /** The Raft term, which grows with each election. */
    term: number
    /** The id of the leader, or `null` if this node knows none. */
    leader: string | null
    /** Whether a majority of the voters is reachable, as far as this node knows. Nothing commits without a majority. */
    quorum: boolean
    /** The index of the committed state on this node. */
    index: number
    /** The last index at which a majority of voters had the same state, as far as this node knows. */
    agreed: number | null
    /** The number of times that this node's state diverged and was replaced by the majority's. */
    parted: number
    /** Whether this node's diverged state is being replaced. */
    mending: boolean
    /** Changes when the cluster is restored or recovered, which starts a new history. */
    generation: number
    /** The id of the cluster, or `null` if this node belongs to none yet. */
    cluster: string | null
    /** The id of this node's data. A node that loses its data gets a new one. */
    incarnation: string | null
    /** The ids of the voters. */
    voters: string[]
    /** The ids of the learners. */
    learners: string[]
    /** A message for the operator, such as what the node waits for, or why the cluster refused it. */
    notice: string | null
    /** The reason why the node has stopped, or `null`. */
    stopped: string | null
    /** The format level of the history; `null` before its first batch. */
    formatLevel: number | null
    /** Whether this node leads and no timer fires, because `wake` or its call fails. */
    wakeFailing: boolean
    /** Whether this node leads and cannot record presence or remove an ended room, because `present`, its call or `ended` fails. */
    presenceFailing: boolean
    /** The number of rooms, or `null` if the container has no rooms. */
    rooms: number | null
    /** The number of those that sleep. */
    roomsAsleep: number
    /** Whether this node's file of sleeping rooms is damaged, and not yet repaired. `notice` has the details. */
    roomsDamaged: boolean
    /** The conditions in which this node needs a person. */
    troubles: { kind: string; problem: string; nextStep: string }[]
    /**
     * The continuous backup. `lag` is the age of the oldest call that it lacks, in milliseconds. The leader has read back everything that
     * a restore of the time `readBack` needs. Both are `null` unless this node leads.
     */
    backup: { location: string; lag: number | null; readBack: number | null } | null
    /** The counters of each kind of effect. */
    effects: EffectStatus[]
    /** Up to five rooms and methods, and 64 views, that took the most time on this node in the last five to ten seconds, the busiest first. Only the leader runs methods. */
    busiest: { rooms: Busy[]; methods: Busy[]; views: Busy[] }
  }

  /** One member of the cluster. See `docs/operating/cluster.md`. */
  interface Member {
    /** The id of the node. */
    name: string
    /** The id of the member's data, or `null` for a node that was added and has not joined yet. */
    incarnation: string | null
    /** Whether the member votes. */
    votes: boolean
    /** Whether the member is meant to vote. This differs from `votes` while the members change. */
    seated: boolean
    /** Whether the member is the leader. */
    leads: boolean
    /** Whether the member has all committed entries, or `null` if that is unknown. Only the leader tracks this. */
    caught_up: boolean | null
    /** The milliseconds since the leader last heard from the member, or `null` if this node does not know. */
    silent_ms: number | null
  }

  /**
   * A timeout in milliseconds, or an object of options.
   *
   * With `caller`, the call is a user's, and fails if the method is internal. A `caller` that is present must be a string: `undefined` or
   * `null` is a `TypeError`. All callers share the request ids, so prefix one that a user chose with the user's id.
   */
  type PerformOptions = number | ({ timeout?: number; requestId?: string } & Partial<User>)

  /** A callback in Node's style, which gets an error or a value. */
  type Callback<Value> = (error: ConfluxError | null, value?: Value) => void

  /** A node inside this process, as `conflux(options)` returns it. Its methods reject with a {@link ConfluxError}. */
  interface Node<State, Methods extends Functions, Views extends Functions = {}> {
    /** The name of this node. */
    readonly id: string
    /** Resolves once the node has opened: its disk is read, and it has joined its channel. */
    ready(): Promise<void>
    /** Returns the committed state on this node. */
    getState(): State
    /** Returns the committed state plus all uncommitted actions that this node knows. */
    getProvisionalState(): State
    /** Resolves with a committed state at least as new as any that a caller saw before this call. */
    linearizableState(): Promise<State>
    /** Performs a method on the leader. Resolves with its action, a mutation's result or `null`, once that is committed and applied on this node. */
    perform<Name extends keyof Methods & string>(
      name: Name,
      args: Parameters<Methods[Name]>,
      callback: Callback<AnswerOf<Methods[Name]>>,
    ): Promise<AnswerOf<Methods[Name]>>
    /**
     * Performs a method on the leader, with a timeout or other options. Resolves with its action, a mutation's result or `null`, once that is committed and
     * applied on this node.
     */
    perform<Name extends keyof Methods & string>(
      name: Name,
      ...more: [] extends Parameters<Methods[Name]>
        ? [
            args?: Parameters<Methods[Name]>,
            options?: PerformOptions,
            callback?: Callback<AnswerOf<Methods[Name]>>,
          ]
        : [
            args: Parameters<Methods[Name]>,
            options?: PerformOptions,
            callback?: Callback<AnswerOf<Methods[Name]>>,
          ]
    ): Promise<AnswerOf<Methods[Name]>>
    /** Runs a view or a select for a user, on this node's committed state. Rejects with the code `rejected` or `failed`. */
    view<Name extends keyof Views & string>(
      name: Name,
      args: Parameters<Views[Name]>,
      user: User,
    ): Promise<ValueOf<ReturnType<Views[Name]>>>
    /** Resolves with the outcome of the perform with this request id. */
    outcome(requestId: string): Promise<AnswerOf<Methods[keyof Methods]>>
    /** Calls back with every action that is committed from now on. Returns a function that unsubscribes. */
    subscribe(callback: (change: Change<State, ActionOf<Methods[keyof Methods]>>) => void): () => void
    /** Yields every action that is committed after the index `from`, or from now on, each with its state. */
    changes(options?: {
      from?: number
    }): AsyncGenerator<Change<State, ActionOf<Methods[keyof Methods]>>, void, void>
    /** Resolves with how far back this node's history reaches. */
    history(): Promise<History>
    /** Resolves with the newest decided calls that match the query, including rejected and failed ones. */
    log(query?: LogQuery): Promise<LogPage>
    /**
     * Resolves with the state after the action with this index. Rejects with `not_held` if the node does not retain it.
     *
     * The node rebuilds a past state by running the reducer again on the JavaScript thread, and does not notify subscribers. If the reducer
     * now fails or has another effect, only this request fails. A state from before an upgrade needs its code in `previous`, and `migrate`
     * converts it, as for `getState()`.
     */
    stateAt(index: number): Promise<PastState<State>>
    /** Resolves with the differences between the states at two indexes. */
    diff(from: number, to: number): Promise<StateDiff>
    /** Resolves with what a method would answer now. A rejection is a result here, not an error. Nothing is committed. */
    dryRun<Name extends keyof Methods & string>(
      name: Name,
      ...more: [] extends Parameters<Methods[Name]>
        ? [args?: Parameters<Methods[Name]>, options?: Partial<User>]
        : [args: Parameters<Methods[Name]>, options?: Partial<User>]
    ): Promise<DryRun<ActionOf<Methods[Name]>>>
    /** Resolves with the node's role, its leader, its troubles and its counters. */
    status(): Promise<Status>
    /** Writes everything that is committed to a new file, for `conflux.restore`. Resolves with the index of the state that it wrote. */
    backup(file: string): Promise<{ index: number }>
    /**
     * Makes all members forget what is not in the present state. A member whose `pending` is not `null` purges when it can. `left` lists
     * the paths in a member's data directory that a purge does not touch. See `docs/operating/backups.md`.
     */
    purge(): Promise<{ before: number; members: { name: string; pending: string | null; left: string[] }[] }>
    /**
     * Sets the cluster's time back to the voters' clocks, after wrong clocks have moved it `ahead` by that many milliseconds. The actions
     * between the two indexes have the wrong time. `firstIndex` is `null` if the cluster has not recorded the jump.
     */
    resetTime(): Promise<{ ahead: number; firstIndex: number | null; lastIndex: number }>
    /**
     * Makes the leader upload the whole state to the continuous backup, and resolves once it has read that back. With `takeOver`, the cluster
     * takes the location from a copy of itself, or from its original. See `docs/operating/continuous-backup.md`.
     */
    takeBase(options?: { takeOver?: boolean }): Promise<void>
    /** Sends a signal with the caller `null`, for `ttl` milliseconds (10,000 by default, at most 60,000). `null` withdraws it. */
    publish(name: string, value: unknown, options?: { room?: string; ttl?: number }): Promise<void>
    /**
     * Raises the format level now, and resolves with it. Earlier releases cannot run the cluster after that. See
     * `docs/operating/releases.md`.
     */
    raiseFormatLevel(): Promise<number>
    /** Resolves with the members of the cluster. */
    members(): Promise<Member[]>
    /** Makes a node a voter, once it has joined and caught up. */
    addMember(id: string): Promise<void>
    /** Turns a voter into a learner. */
    demoteMember(id: string): Promise<void>
    /** Removes a node permanently. */
    removeMember(id: string): Promise<void>
    /** Transfers leadership to another node, and resolves with its id. */
    transferLeadership(id?: string): Promise<string>
    /**
     * Serves the node over HTTP until it is closed, including the page `/devtools/`. The defaults are 127.0.0.1 and a free port. Resolves
     * with the address. Without the file `tokens`, requests need the `token` of the result, which this user's `conflux` commands find by
     * themselves. With `CONFLUX_OPEN_HTTP=1`, there is no such token.
     */
    listen(options?: {
      host?: string
      port?: number
      tokens?: string
      cors?: string | string[]
      www?: string
    }): Promise<{ host: string; port: number; token?: string }>
    /**
     * Opens the users' port until the node is closed, and resolves with its address. The container needs views. Refusals are logged to
     * standard error.
     */
    listenForUsers(options: UsersOptions): Promise<{ host: string; port: number }>
    /** Resolves with the reason when the node stops by itself. The process should then exit and be restarted. */
    stopped(): Promise<string>
    /** Closes the node, so that the process can exit. It first waits up to two seconds for the node's pending calls. */
    close(callback?: Callback<void>): Promise<void>
  }

  /** One room of a node. The first action in it creates it. */
  interface Room<State, Methods extends Functions, Views extends Functions = {}> extends Pick<
    Node<State, Methods, Views>,
    'perform' | 'view'
  > {
    /** The name of the room. */
    readonly name: string
    /** Returns the room's committed state on this node, or the initial state if the room does not exist. */
    getState(): State
    /** Resolves with a committed state of the room that is at least as new as any that a caller saw before this call. */
    linearizableState(): Promise<State>
  }

  /**
   * A node whose container has rooms. Every call and view must name a room. `State` is the state of one room.
   *
   * The node's own states are objects `{ [room]: state }`. Building such an object takes time in proportion to the number of rooms, so the
   * node builds it only when you read it. `room(name).getState()` does not build it. While rooms sleep, the node's own
   * `getState`, `getProvisionalState` and `linearizableState` fail with the code `rooms_sleep`.
   */
  interface RoomsNode<State, Methods extends Functions, Views extends Functions = {}> extends Omit<
    Node<Record<string, State>, Methods, Views>,
    'perform' | 'view' | 'subscribe' | 'changes' | 'stateAt' | 'diff' | 'dryRun'
  > {
    /** Returns a handle for one room. A name has 1 to 128 bytes, without control characters. */
    room(name: string): Room<State, Methods, Views>
    /** Returns the names of the rooms in the committed state, sorted. With sleeping rooms, it reads all of them from the disk. */
    rooms(): string[]
    /** Performs a method in a room. Resolves with its action, a mutation's result or `null`, once that is committed and applied on this node. */
    perform<Name extends keyof Methods & string>(
      name: Name,
      args: Parameters<Methods[Name]>,
      options: Exclude<PerformOptions, number> & { room: string },
      callback?: Callback<AnswerOf<Methods[Name]>>,
    ): Promise<AnswerOf<Methods[Name]>>
    /** Runs a view of a room for a user, on this node's committed state. */
    view<Name extends keyof Views & string>(
      name: Name,
      args: Parameters<Views[Name]>,
      options: User & { room: string },
    ): Promise<ValueOf<ReturnType<Views[Name]>>>
    /** Resolves with the state of one room after the action with this index. */
    stateAt(index: number, options: { room: string }): Promise<PastState<State>>
    /** Resolves with the states of all rooms after the action with this index. */
    stateAt(index: number): Promise<PastState<Record<string, State>>>
    /** Resolves with the differences between the states at two indexes, in one room or in all. */
    diff(from: number, to: number, options?: { room?: string }): Promise<StateDiff>
    /** Resolves with what a method would answer now in a room. Nothing is committed. */
    dryRun<Name extends keyof Methods & string>(
      name: Name,
      args: Parameters<Methods[Name]>,
      options: Partial<User> & { room: string },
    ): Promise<DryRun<ActionOf<Methods[Name]>>>
    /** Calls back with every action that is committed from now on, in any room. Returns a function that unsubscribes. With `roomsAwake`, pass `SleepChange` as `More`. */
    subscribe<More extends SleepChange<State> = never>(
      callback: (change: RoomChange<State, ActionOf<Methods[keyof Methods]>> | More) => void,
    ): () => void
    /** Yields every action that is committed after the index `from`, or from now on, in any room. */
    changes<More extends SleepChange<State> = never>(options?: {
      from?: number
    }): AsyncGenerator<RoomChange<State, ActionOf<Methods[keyof Methods]>> | More, void, void>
  }

  /** A node whose rooms are of several kinds. `room` returns a handle with the types of its kind. */
  interface KindsNode<All extends Kinds> extends Omit<
    RoomsNode<StateOf<All[keyof All]>, Record<string, any>, Record<string, any>>,
    'room'
  > {
    /** Returns a handle for one room, with the types of the kind that its name begins with. */
    room<Name extends (keyof All & string) | `${keyof All & string}/${string}`>(
      name: Name,
    ): RoomOf<KindOf<All, Name>>
    /** Returns a handle for a room whose name is a plain `string`, and whose kind is therefore unknown. */
    room<Name extends string>(
      name: string extends Name ? Name : never,
    ): Room<StateOf<All[keyof All]>, Record<string, any>, Record<string, any>>
  }

  /** The part of Node's `http.Server` that a relay needs. */
  interface HttpServer {
    /** Adds a listener for requests that open a WebSocket. */
    on(event: 'upgrade', listener: (...args: any[]) => void): unknown
    /** Starts the server. */
    listen(...args: any[]): unknown
  }

  /**
   * Adds a relay to the application's server, and returns the server. Nodes connect to it with the channel
   * `{ name: 'relay', url: 'ws://HOST:PORT/ROOM' }`. The option `rooms` maps each room of the relay to its token. Without tokens, the relay
   * admits only the nodes of this user that connect directly to a loopback address, unless `insecure` lets it admit anyone.
   */
  function attachRelay<Server extends HttpServer>(
    server: Server,
    options?: { rooms?: Record<string, string>; insecure?: boolean },
  ): Server
  /** Adds a relay, as in conflux 1. Returns a function that closes the server. */
  function enhanceServerForSocketIOChannel(server: HttpServer): (callback?: (error?: Error) => void) => void
}

/** Opens a node with kinds of room, and returns it at once. */
declare function conflux<All extends Kinds>(
  options: conflux.NodeOptions & conflux.Application<All>,
): conflux.KindsNode<All>

/** Opens a node for a container with mutations, and returns it at once. */
declare function conflux<
  State,
  Mutations extends Record<
    string,
    (context: conflux.MutationContext<State, any, any>, ...args: any[]) => unknown
  > = {},
  InternalMutations extends Record<
    string,
    (context: conflux.MutationContext<State, any, any>, ...args: any[]) => unknown
  > = {},
  Methods extends Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown> = {},
  Internal extends Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown> = {},
  Views extends Record<string, (context: conflux.ViewContext<State>, ...args: any[]) => unknown> = {},
  HasRooms extends boolean = false,
>(
  options: conflux.NodeOptions &
    conflux.Hooks<Same<State>> & {
      rooms?: HasRooms
      initialState: State
      mutations: Mutations &
        Record<string, (context: conflux.MutationContext<State, any, any>, ...args: any[]) => unknown>
      internalMutations?: InternalMutations &
        Record<string, (context: conflux.MutationContext<State, any, any>, ...args: any[]) => unknown>
      methods?: Methods & Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown>
      internal?: Internal & Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown>
      views?: Views & Record<string, (context: conflux.ViewContext<State>, ...args: any[]) => unknown>
      reduce?: (state: State, action: any, world: conflux.World) => Same<State> | void
    },
): NodeOf<
  HasRooms,
  State,
  Mutating<Mutations> & Mutating<InternalMutations> & Performed<Methods, true> & Performed<Internal, true>,
  Performed<Views, true>
>

/** Opens a node, and returns it at once. With `initialState`, methods get a context before their arguments. */
declare function conflux<
  State,
  Methods extends Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown>,
  Internal extends Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown> = {},
  Views extends Record<string, (context: conflux.ViewContext<State>, ...args: any[]) => unknown> = {},
  HasRooms extends boolean = false,
>(
  options: conflux.NodeOptions &
    conflux.Hooks<Same<State>> & {
      /** Gives each room a state of its own. An upgrade cannot change this. */
      rooms?: HasRooms
      initialState: State
      /** If there are views, users may call all of these. */
      methods: Methods
      /** The methods that users may not call. They need `views` or `effects`. */
      internal?: Internal & Record<string, (context: conflux.Context<State>, ...args: any[]) => unknown>
      /** Pure functions that return what a user may see. They run on this thread, so a slow view delays calls. */
      views?: Views & Record<string, (context: conflux.ViewContext<State>, ...args: any[]) => unknown>
      reduce: (state: State, action: any, world: conflux.World) => Same<State> | void
    },
): NodeOf<HasRooms, State, Performed<Methods, true> & Performed<Internal, true>, Performed<Views, true>>

/**
 * Opens a node. Without `initialState`, `reduce(undefined, null)` returns the initial state, and methods use `this.getProvisionalState()`.
 * The state's type is inferred from the reducer, so annotate its parameters.
 */
declare function conflux<State, Methods extends Functions, HasRooms extends boolean = false>(
  options: conflux.NodeOptions &
    conflux.Hooks<Same<State>> & {
      rooms?: HasRooms
      initialState?: undefined
      methods: Methods & ThisType<conflux.Judging<State>>
      reduce: (state: State | undefined, action: any, world: conflux.World) => State
    },
): NodeOf<HasRooms, State, Performed<Methods, false>>

export = conflux
