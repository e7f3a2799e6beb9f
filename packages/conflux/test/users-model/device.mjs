// Drives real clients with the option `offline` in the tabs of one device, and checks their promises after each event.
import { Clock, seededRandom } from './clock.mjs'
import { ReceiptsCluster } from './receipts.mjs'
import { Tab, currentTab } from './tab.mjs'

const STEPS = 100
const TABS_MAX = 3
const USERS = ['anna', 'ben', null]

/** Each seed has at most one of these disasters, because each excuses something. */
const DISASTERS = [null, null, 'displacement', 'cluster restore', 'lost storage', 'old storage']

const REPORTED = new Set(['unauthorized', 'unreachable', 'rejected', 'failed', 'unknown', 'never_proposed'])

/** A token function answers at once, or reads the signed-in user before or after its wait for the provider. */
const TOKEN_READS = ['at once', 'before the wait', 'after the wait']

const predict = (id) => ({ rows: (value) => ({ ...value, rows: [...value.rows, id] }) })

const isBlocked = ({ client }) => client.status() === 'ready' && client.outbox.waiting.length > 0

const OBSTACLES = [{ reason: 'held', hold: 'a1' }, { reason: 'held', hold: 'b2' }, { reason: 'overloaded' }]

/** Returns the first broken promise of a seed, or `null`. `seen` counts what happened. Obstacles are optional, because more events change the story of each seed. */
export async function run(modules, seed, seen = new Map(), { hasObstacles = false } = {}) {
  const random = seededRandom(seed)
  const clock = new Clock()
  const uninstall = clock.install(random)
  const setTimer = globalThis.setTimeout
  globalThis.setTimeout = (work, ms) => {
    const tab = currentTab.getStore()
    const timer = setTimer(() => tab.run(() => timer.isCleared || work()), ms)
    return timer
  }
  const device = new Device(modules, clock, random, seen)
  if (hasObstacles) Object.assign(device.EVENTS, device.OBSTACLE_EVENTS)
  try {
    for (let step = 0; step < STEPS && device.broken === null; step++) await device.step()
    if (device.broken === null) await device.finish()
    return device.broken
  } finally {
    for (const tab of device.tabs) tab.enter('crashed')
    uninstall()
  }
}

class Device {
  broken = null
  trace = []
  tabs = []
  texts = new Map()
  /** `broken`, `full` or `null`. */
  fault = null
  storageLatency = 2
  noticeLatency = 2
  /** The user who is signed in on the device, and the user of the token, if that is another. */
  user = 'anna'
  impostor = undefined
  /** The `tick` of the last change of `user`. */
  signedInAt = 0
  /** The number of points at which a tab still awaits something before another tab signs in, or `null`. */
  awaitsBeforeSignIn = null
  /** The number of token functions that are waiting, and whether the user has changed meanwhile. */
  tokenWaits = { count: 0, hasSeenChange: false }
  /** Each call's `user`, `method`, `isDecided`, and the ticks at which `enqueue` began and resolved. */
  calls = []
  tick = 0
  hasHadDisaster = false
  /** The copy of the storage or of the cluster's state that a disaster brings back. */
  copy = null

  constructor(modules, clock, random, seen) {
    Object.assign(this, { modules, clock, random, seen })
    this.cluster = new ReceiptsCluster(clock, this)
    this.disaster = this.pick(DISASTERS)
    this.tokenRead = this.pick(TOKEN_READS)
    this.lacksTokenOffline = random() < 0.5
    this.openTab()
  }

  pick = (items) => items[Math.floor(this.random() * items.length)]
  count = (what) => this.seen.set(what, (this.seen.get(what) ?? 0) + 1)
  running = () => this.tabs.filter((tab) => tab.state === 'running')
  pass = (ms) => this.clock.pass(ms, () => this.running().forEach((tab) => this.check(tab)))

  /** The disk has room for the outboxes only if there are no stored values. */
  isFull = () => this.fault === 'full' && [...this.texts.keys()].some((key) => key.includes('"rows"'))

  violation(message) {
    this.broken ??= `${message}, with the disaster ${this.disaster}, after\n${this.trace.slice(-15).join('\n')}`
  }

  /** Runs a function in a tab that is running, if there is one. */
  inTab(work) {
    const tab = this.pick(this.running())
    tab?.run(() => work(tab))
  }

  EVENTS = {
    enqueue: () => this.inTab((tab) => this.enqueue(tab)),
    'enqueue in all tabs': () => this.running().forEach((tab) => tab.run(() => this.enqueue(tab))),
    'enqueue many': () => this.inTab((tab) => Array.from({ length: 18 }, () => this.enqueue(tab))),
    'end a call without a change before the other tabs hear of it': async () => {
      await this.settle()
      this.noticeLatency = 1000
      this.inTab((tab) => this.enqueue(tab, 'skip'))
      await this.settle()
    },
    'open a tab': () => this.openTab(),
    reload: () => {
      this.inTab((tab) => tab.enter('crashed'))
      this.openTab()
    },
    freeze: () => this.inTab((tab) => tab.enter('frozen')),
    thaw: () => this.tabs.forEach((tab) => tab.enter('running')),
    'stop at a write': () =>
      this.inTab((tab) => {
        tab.trap = { when: this.pick(['before', 'within', 'after']), state: this.pick(['frozen', 'crashed']) }
        this.enqueue(tab)
      }),
    'freeze before an answer is stored, until the cluster has forgotten it': async () => {
      for (const tab of this.tabs) tab.enter('crashed')
      const tab = this.openTab()
      await this.settle()
      tab.run(() => this.enqueue(tab, 'reject'))
      for (let ms = 0; ms < 100 && !this.calls.at(-1).isDecided; ms++) await this.pass(1)
      tab.trap = { when: 'before', state: 'frozen' }
      await this.pass(100)
      this.clock.sleep(600_000)
      await this.pass(600_000)
      this.openTab()
      await this.pass(1000)
      this.EVENTS.thaw()
    },
    'open or close the view': () =>
      this.inTab((tab) => {
        tab.view?.close()
        tab.view = tab.view ? null : tab.client.view('rows')
      }),
    dismiss: () =>
      this.inTab(({ client: { outbox } }) =>
        outbox.failed.map((call) => outbox.dismiss(call).catch(() => {})),
      ),
    'go offline': () => {
      this.cluster.down.add('a')
      this.cluster.endSockets()
    },
    'go online': () => this.cluster.down.clear(),
    'lose the answers': async () => {
      this.EVENTS.enqueue()
      await this.pass(this.pick([1, 2, 3]) * this.storageLatency + this.cluster.latency / 2)
      for (const socket of this.cluster.sockets) socket.isHalfOpen = true
      this.cluster.down.add('a')
      await this.pass(this.cluster.latency)
      this.cluster.endSockets()
    },
    'change the latencies': () => {
      this.cluster.latency = this.pick([5, 5, 300])
      this.storageLatency = this.pick([2, 2, 40, 700])
      this.noticeLatency = this.pick([2, 1000])
    },
    'change the storage': () => (this.fault = this.pick([null, null, null, 'broken', 'full'])),
    'change the user': () => {
      if (!this.signIn(this.pick(['anna', 'anna', ...USERS]))) return
      // The first welcome binds a record to its user, so the application must name the right one then.
      const isBound = this.texts.get('conflux:outbox:"anna"')?.includes('"caller":"anna"')
      this.impostor = isBound && this.disaster === null && this.random() < 0.3 ? 'ben' : undefined
      this.inTab((tab) => tab.client.reconnect())
    },
    'sign in elsewhere at an await': () => {
      this.awaitsBeforeSignIn = Math.floor(this.random() * 12)
      return this.EVENTS[this.pick(['enqueue', 'reload', 'go online', 'lose the answers'])]()
    },
    'close the browser for a day': () => {
      for (const tab of this.tabs) tab.enter('crashed')
      this.cluster.endSockets()
      this.clock.sleep(86_400_000)
      return this.pass(86_400_000).then(() => {
        if (this.disaster === 'displacement') this.strike()
        this.openTab()
      })
    },
    disaster: () => this.disaster !== 'displacement' && this.strike(),
    settle: () => this.settle(),
  }

  OBSTACLE_EVENTS = {
    'begin an obstacle': () => (this.cluster.obstacle = this.pick(OBSTACLES)),
    'end the obstacle': () => (this.cluster.obstacle = null),
    'work in another room during an obstacle': async () => {
      await this.settle()
      const obstacle = this.pick(OBSTACLES)
      this.cluster.obstacle = obstacle
      this.EVENTS['enqueue in all tabs']()
      await this.pass(20_000)
      for (const tab of this.running().filter(isBlocked)) await this.#checkBlocked(tab, obstacle)
    },
  }

  /** A tab names the obstacle of its outbox, and still performs in another room. */
  async #checkBlocked(tab, obstacle) {
    const { client } = tab
    const [first, ...later] = client.outbox.waiting
    this.count(`obstacle ${obstacle.reason}`)
    if (JSON.stringify(first.obstacle) !== JSON.stringify(obstacle) || later.some((call) => call.obstacle))
      this.violation(`a tab names the obstacle ${JSON.stringify(first.obstacle)}`)
    let outcome = 'unanswered'
    tab.run(() =>
      client.perform('add', [], { room: 'other' }).then(
        () => (outcome = 'done'),
        (error) => (outcome = error.code),
      ),
    )
    await this.pass(1000)
    if (outcome !== 'done') this.violation(`a call in another room is ${outcome}`)
  }

  /**
   * Changes the device's user, and returns whether it has. No client can notice two changes within one call of its token function, so
   * the model leaves those out.
   */
  signIn(user) {
    if (this.tokenWaits.hasSeenChange) return false
    this.tokenWaits.hasSeenChange = this.tokenWaits.count > 0
    if (user !== this.user) this.signedInAt = ++this.tick
    this.user = user
    this.impostor = undefined
    return true
  }

  /** Is called when a tab resumes after an await. A page that runs no client may just have signed another user in. */
  resumed(what) {
    if (this.awaitsBeforeSignIn === null || this.awaitsBeforeSignIn-- > 0) return
    this.awaitsBeforeSignIn = null
    if (!this.signIn(this.pick(USERS.filter((user) => user !== this.user)))) return
    this.count(`sign-in before ${what}`)
    this.trace.push(`${this.user} signs in before ${what}`)
  }

  token() {
    const read = () => {
      if (!this.lacksTokenOffline || !this.cluster.down.has('a')) return this.impostor ?? this.user
      this.count('no token while offline')
      return null
    }
    if (this.tokenRead === 'at once') return read()
    const early = read()
    const tab = currentTab.getStore()
    this.tokenWaits.count += 1
    return new Promise((resolve) => {
      this.clock.at(this.clock.now + this.pick([1, 20, 400]), () => {
        this.resumed('a token')
        const token = this.tokenRead === 'before the wait' ? early : read()
        tab.run(() => resolve(token))
        // The client asks for the user once it has the token.
        this.clock.at(this.clock.now + 1, () => {
          this.tokenWaits.count -= 1
          this.tokenWaits.hasSeenChange &&= this.tokenWaits.count > 0
        })
      })
    })
  }

  async step() {
    const name = this.pick(Object.keys(this.EVENTS))
    const pause = this.pick([0, 1, 10, 30, 400, 3000])
    this.trace.push(`${name}, then ${pause} ms`)
    await this.EVENTS[name]()
    await this.pass(pause)
  }

  strike() {
    const { disaster, cluster } = this
    if (disaster === null) return
    const needsCopy = disaster === 'cluster restore' || disaster === 'old storage'
    if (needsCopy && this.copy === null) {
      this.copy = structuredClone(disaster === 'old storage' ? this.texts : cluster.state)
      return
    }
    this.hasHadDisaster = true
    this.count(disaster)
    if (disaster === 'displacement') cluster.displace()
    if (disaster === 'cluster restore') cluster.restore(this.copy)
    if (disaster === 'lost storage') this.texts = new Map()
    if (disaster === 'old storage') {
      // Two live copies of one outbox are not supported.
      for (const tab of this.tabs) tab.enter('crashed')
      cluster.endSockets()
      this.texts = this.copy
      this.openTab()
    }
    this.copy = null
  }

  openTab() {
    this.tabs = this.tabs.filter((tab) => tab.state !== 'crashed')
    if (this.tabs.length >= TABS_MAX) this.tabs.shift().enter('crashed')
    const tab = new Tab(this)
    this.tabs.push(tab)
    tab.openedAt = ++this.tick
    tab.reported = new Set()
    tab.waited = new Set()
    tab.run(() => {
      const offline = this.modules.offline({
        user: () => (tab.user = this.user),
        version: '1',
        views: ['rows'],
        methods: { add: { predict }, skip: { predict }, reject: { predict } },
        storage: tab.storage,
      })
      tab.client = this.modules.connect('http://a', {
        WebSocket: tab.WebSocket,
        token: () => this.token(),
        guest: 'g'.repeat(32),
        offline,
        onError: (error) => {
          if (tab.reported.has(error)) this.violation('a failed call was reported twice')
          tab.reported.add(error)
          if (!REPORTED.has(error.code)) this.violation(`unexpected: ${error.stack}`)
        },
      })
      tab.view = tab.client.view('rows')
    })
    return tab
  }

  enqueue(tab, method = this.pick(['add', 'add', 'add', 'skip', 'reject'])) {
    const id = this.calls.length
    const call = { method, tab, begunAt: ++this.tick, storedAt: Infinity }
    this.calls.push(call)
    const stored = tab.client.enqueue(method, [id])
    call.user = tab.user ?? 'guest'
    call.hadImpostor = this.impostor !== undefined
    const hadFault = this.fault === 'broken'
    stored.then(
      () => (call.storedAt = ++this.tick),
      (error) => {
        this.count(`enqueue ${error.code}`)
        call.hasNoEffect = error.code !== 'unknown'
        // A call is stored before the check of its user, and then removed.
        if (call.hasNoEffect && call.isWritten && error.code !== 'unauthorized')
          this.violation(`call ${id} was stored, although enqueue failed`)
        if (hadFault && !['storage', 'unauthorized', 'unknown'].includes(error.code))
          this.violation(`enqueue failed with ${error.stack}`)
      },
    )
  }

  /** Repairs everything but the tabs, and checks that those which run reach the cluster's state. */
  async settle() {
    Object.assign(this, { fault: null, storageLatency: 2, awaitsBeforeSignIn: null })
    this.cluster.down.clear()
    this.cluster.latency = 5
    this.cluster.obstacle = null
    for (const tab of this.tabs) tab.trap = null
    await this.pass(2000)
    // A tab that has stopped at a write has notified no other. A tab also reads the record when it becomes visible.
    for (const tab of this.running())
      for (const user of USERS) tab.notify(`conflux:outbox:${JSON.stringify(user)}`)
    await this.pass(25_000)
    for (const { client, view } of this.running().filter((tab) => tab.client.status() === 'ready')) {
      if (client.outbox.waiting.length > 0)
        this.violation(`call ${client.outbox.waiting[0].args[0]} still waits`)
      const { user, rows } = view?.get() ?? {}
      if (view && String(rows) !== String(this.cluster.rowsOf(user)))
        this.violation(`a tab keeps showing ${rows} in place of ${this.cluster.rowsOf(user)}`)
    }
  }

  /** A new tab must finish each user's calls while all others are frozen. */
  async finish() {
    this.impostor = undefined
    for (const user of USERS) {
      this.trace.push(`finish as ${user}`)
      for (const tab of this.tabs) tab.enter('frozen')
      this.user = user
      const tab = this.openTab()
      await this.settle()
      if (tab.client.status() !== 'ready') this.violation(`a new tab is ${tab.client.status()}`)
    }
    if (this.hasHadDisaster) return
    for (const [id, call] of this.calls.entries())
      if (call.storedAt < Infinity && !call.isDecided && !call.hasNoEffect)
        this.violation(`call ${id} was lost`)
  }

  check(tab) {
    // A tab that cannot read the outbox cannot show its calls.
    tab.hasHadFault ||= this.fault === 'broken' || this.storageLatency > 100
    // A signed-in page becomes a guest only by `reconnect`, so a sign-out elsewhere ends in a refusal.
    tab.hasSeenSignOut ||= this.user === null
    if (tab.client.status() === 'refused' && !tab.hasSeenSignOut)
      this.violation('a tab is refused, although its user has a token')
    this.#checkReports(tab)
    const value = tab.view?.get()
    if (value === undefined) return
    const { user, rows } = value
    if (tab.view.status() === 'offline' && tab.sockets.size <= 1) this.count('stored value')
    const isOwn = user === (tab.user ?? 'guest')
    if (!isOwn && user !== 'ben') this.violation(`a tab of ${tab.user} shows the value of ${user}`)
    for (const id of rows)
      if (this.calls[id].user !== user) this.violation(`${user} sees call ${id} of another user`)

    // Without its receipt, or with a vanished record, a call may show twice.
    if (this.hasHadDisaster) return
    if (new Set(rows).size < rows.length) this.violation(`a row shows twice in ${rows}`)
    if (!isOwn || tab.client.caller !== user || tab.hasHadFault) return
    for (const [id, call] of this.calls.entries()) {
      const isKnown = call.storedAt < (call.tab === tab ? Infinity : tab.openedAt)
      if (call.method === 'add' && call.user === user && isKnown && !call.hasNoEffect && !rows.includes(id))
        this.violation(`the row ${id} is missing in ${rows}`)
    }
  }

  /** A call that a tab has listed as waiting, and then lists as failed, has reached its `onError`. */
  #checkReports({ client: { outbox }, waited, reported }) {
    for (const call of outbox.failed)
      if (waited.has(call.args) && !reported.has(call.error))
        this.violation(`the failure of call ${call.args[0]} was not reported`)
    waited.clear()
    for (const { args } of outbox.waiting) waited.add(args)
  }

  // The storage and the cluster call the following methods.

  written(tab, key, beforeText, afterText) {
    if (!key.startsWith('conflux:outbox:') || afterText === undefined) return
    const { calls, caller } = JSON.parse(afterText)
    const owner = JSON.parse(key.slice('conflux:outbox:'.length)) ?? 'guest'
    if (caller !== null && caller !== owner) this.violation(`the outbox of ${owner} is bound to ${caller}`)
    const before = new Map(JSON.parse(beforeText ?? '{"calls":[]}').calls.map((call) => [call.body, call]))
    if (new Set(calls.map(({ number }) => number)).size < calls.length)
      this.violation('two calls have one number')
    for (const { body, since, answer } of calls) {
      const [id] = JSON.parse(body).args
      const call = this.calls[id]
      const earlier = before.get(body)
      call.isWritten = true
      if (earlier?.since !== undefined && earlier.since !== since)
        this.violation(`the time of call ${id} has changed`)
      if (since !== undefined && earlier?.since === undefined) {
        call.since = since
        if ([...tab.sockets].every((socket) => socket.user === null))
          this.violation(`call ${id} got its time before it could leave`)
      }
      if (earlier?.answer !== undefined && JSON.stringify(earlier.answer) !== JSON.stringify(answer))
        this.violation(`the outcome of call ${id} has changed`)
      if (answer !== undefined && earlier?.answer === undefined) this.#checkOutcome(id, answer.outcome)
    }
  }

  #checkOutcome(id, outcome) {
    const call = this.calls[id]
    const { method, isDecided } = call
    this.count(`outcome ${outcome}`)
    if (outcome === 'never_proposed') {
      const hasOtherUser = call.hadImpostor || this.impostor !== undefined || this.signedInAt > call.begunAt
      if (isDecided || !hasOtherUser) this.violation(`call ${id} has the false outcome ${outcome}`)
      call.hasNoEffect = true
      return
    }
    const isTrue =
      outcome === 'unknown'
        ? this.hasHadDisaster
        : isDecided && (outcome === 'done') === (method !== 'reject')
    if (!isTrue) this.violation(`call ${id} has the false outcome ${outcome}`)
  }

  arrived({ since, args: [id] }) {
    if (since !== this.calls[id].since && !this.hasHadDisaster)
      this.violation(`call ${id} was sent before its time was stored`)
  }

  decided(id, user) {
    const call = this.calls[id]
    const isRestored = this.hasHadDisaster && this.disaster === 'cluster restore'
    if (call.user !== user) this.violation(`call ${id} of ${call.user} ran as ${user}`)
    if (call.hasNoEffect) this.violation(`call ${id} ran, although enqueue failed`)
    if (isRestored ? this.cluster.rowsOf(user).includes(id) : call.isDecided)
      this.violation(`call ${id} ran twice`)
    const isOvertaken = (other) =>
      other.isDecided && other.user === call.user && other.begunAt > call.storedAt
    if (!this.hasHadDisaster && this.calls.some(isOvertaken)) this.violation(`call ${id} ran out of order`)
    call.isDecided = true
  }
}
