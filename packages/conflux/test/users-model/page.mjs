// Drives a real client through one seed's events, and checks its promises after each of them.
import { Clock, seededRandom } from './clock.mjs'
import { Cluster, VIEWS_MAX } from './cluster.mjs'
import { FAULTS, Provider } from './provider.mjs'

const HOSTS = ['a', 'b']
const STEPS = 120

/** The client needs this long to notice a sleep, and to give up on a token function after `reconnect`. */
const WAKE_MS = 2000
const RECONNECT_MS = 100

/** A ping's interval, the silence that ends a socket, the longest latency, and a sleep that is too short to notice. */
const AGE_MS_MAX = 5000 + 15_000 + 2000 + 15_000

/** An idle page checks its user every 10 s. A token function may then take 15 s, or fail until the next ping, and a node may be silent for 15 s. */
const PREVIOUS_USER_MS_MAX = 45_000

const RECOVERY_MS = 60_000

/** What the page has learned about its user since the last `reconnect`, or since a node reported another user. */
const newEpoch = (startedAt, isSignedIn) => ({ startedAt, isSignedIn, users: new Set(), first: null })

/** Returns the first broken promise of a seed, or `null`. `seen` counts what happened. */
export async function run(connect, seed, seen = new Map()) {
  const random = seededRandom(seed)
  const clock = new Clock()
  const uninstall = clock.install(random)
  const page = new Page(connect, clock, random, seen)
  try {
    for (let step = 0; step < STEPS && page.broken === null; step++) await page.step()
    if (page.broken === null) await page.recover()
    return page.broken
  } finally {
    page.client.close()
    uninstall()
  }
}

class Page {
  broken = null
  calls = []
  views = []
  /** For each call, query and signal: the users who have been signed in since the page made it. */
  actions = []
  /** The last time at which each user was signed in. */
  namedAt = new Map()
  trace = []

  constructor(connect, clock, random, seen) {
    Object.assign(this, { clock, random, seen })
    this.provider = new Provider(clock, {
      isOpaque: random() < 0.4,
      lifeMs: this.pick([20_000, 90_000, 3_600_000]),
      answersAtOnce: random() < 0.4,
    })
    this.provider.account = this.pick(['anna', 'anna', null])
    this.cluster = new Cluster(clock, this)
    if (random() < 0.3) HOSTS.forEach((host) => this.cluster.stop(host))
    this.epoch = newEpoch(clock.now, false)
    const options = {
      WebSocket: this.cluster.WebSocket,
      token: (refusal) => this.token(refusal),
      guest: 'g'.repeat(32),
      onError: (error) => this.onError(error),
    }
    this.client = connect(
      HOSTS.map((host) => `http://${host}`),
      options,
    )
    this.client.subscribe(() => {
      this.count(`status ${this.client.status()}`)
      this.check()
    })
  }

  pick = (items) => items[Math.floor(this.random() * items.length)]
  count = (what) => this.seen.set(what, (this.seen.get(what) ?? 0) + 1)

  violation(message) {
    this.broken ??= `${message}, after\n${this.trace.slice(-12).join('\n')}`
  }

  EVENTS = {
    perform: () => this.perform(),
    'perform twice': () => [this.perform(), this.perform()],
    'open a view': () => this.openView(),
    'close a view': () => this.views.splice(Math.floor(this.random() * this.views.length), 1)[0]?.close(),
    'drag a slider': async () => {
      for (let frame = 0; frame < 40; frame++) {
        this.views.splice(-3).forEach((view) => view.close())
        for (let i = 0; i < 3; i++) this.openView()
        await this.pass(8)
      }
    },
    'sign in or out': () => {
      this.provider.account = this.pick(['anna', 'ben', null])
      this.reconnect()
    },
    'perform, and sign in at once': () => {
      this.perform()
      this.EVENTS['sign in or out']()
      this.perform()
    },
    'reconnect as the same user': () => this.reconnect(),
    'sign in from another tab': () => (this.provider.account = this.pick(['anna', 'ben'])),
    'sign in from another tab, and wait for a renewal': async () => {
      this.EVENTS['sign in from another tab']()
      await this.pass(15_000)
    },
    'sign in or out without a reconnect, and act at once': () => {
      this.perform()
      this.provider.account = this.pick(['anna', 'ben', null])
      this.pick([this.perform, this.query, this.signal]).call(this)
    },
    query: () => this.query(),
    signal: () => this.signal(),
    'break the provider': () => (this.provider.fault = this.pick(FAULTS)),
    'repair the provider': () => (this.provider.fault = null),
    'stop a node': () => this.cluster.stop(this.pick(HOSTS)),
    'start the nodes': () => this.cluster.down.clear(),
    'cut the link silently': () => this.cluster.sockets.forEach((socket) => (socket.isHalfOpen = true)),
    'change the latency': () => (this.cluster.latency = this.pick([5, 5, 300, 2000])),
    sleep: async () => {
      const ms = this.pick([5000, 40_000, 900_000])
      this.clock.sleep(ms)
      await this.pass(ms)
    },
  }

  async step() {
    const name = this.pick(Object.keys(this.EVENTS))
    const result = this.EVENTS[name]()
    this.noteUser()
    const pause = this.pick([0, 0, 1, 30, 400, 3000, 20_000])
    this.trace.push(
      `${name} (${this.provider.account}, ${this.provider.fault}, ${this.client.status()}), then ${pause} ms`,
    )
    if (result instanceof Promise) await result
    // Without a pause, the next event comes while the client's promises are still running.
    if (pause > 0) await this.pass(pause)
  }

  async recover() {
    this.provider.fault = null
    this.cluster.down.clear()
    this.cluster.latency = 5
    this.trace.push('repair everything')
    // A page that was signed in does not become a guest by itself.
    if (this.provider.account === null) this.reconnect()
    this.noteUser()
    await this.pass(RECOVERY_MS)
    const call = this.perform()
    await this.pass(1000)
    const ready = this.views.filter((view) => view.status() === 'ready').length
    if (
      this.client.status() !== 'ready' ||
      call.outcome !== 'done' ||
      ready !== Math.min(this.views.length, VIEWS_MAX)
    ) {
      this.violation(
        `the page did not recover: it is ${this.client.status()}, its call is ${call.outcome}, and ${ready} of ${this.views.length} views are ready`,
      )
    }
    if (this.calls.some(({ outcome }) => outcome === undefined)) this.violation('a call never ended')
  }

  pass(ms) {
    return this.clock.pass(ms, () => this.check())
  }

  noteUser() {
    const { named } = this.provider
    this.namedAt.set(named, this.clock.now)
    for (const users of this.actions) users.add(named)
  }

  /** Returns the users as whom something that the page does now may take effect. */
  newAction() {
    this.noteUser()
    const users = new Set([this.provider.named])
    this.actions.push(users)
    return users
  }

  query() {
    const users = this.newAction()
    this.client.query('mine').then(
      ({ user }) => {
        this.count('query answered')
        if (!users.has(user)) this.violation(`a query has returned the value of the previous user ${user}`)
      },
      (error) => this.count(`query ${error.code}`),
    )
  }

  signal() {
    this.newAction()
    this.client.signal('cursor', [this.actions.length - 1])
  }

  reconnect() {
    this.noteUser()
    this.epoch = newEpoch(this.clock.now, false)
    this.client.reconnect()
  }

  openView() {
    this.viewCount = (this.viewCount ?? 0) + 1
    const view = this.client.view('mine', [this.viewCount])
    view.subscribe(() => this.check())
    this.views.push(view)
  }

  perform() {
    const { epoch, client, provider } = this
    const id = this.calls.length
    // A call may run as the user who is signed in, or as the one whom the page believes to be.
    const isShown = epoch.first !== null && epoch.users.has(client.caller)
    const users = new Set([provider.account ?? 'guest', ...(isShown ? [client.caller] : epoch.users)])
    const call = { users, epoch: epoch.first === null ? epoch : null, madeAt: this.clock.now }
    call.signedIn = this.newAction()
    this.calls.push(call)
    client
      .perform('add', [id])
      .then(
        () => 'done',
        (error) => error.code,
      )
      .then((outcome) => this.onOutcome(id, outcome))
    return call
  }

  onOutcome(id, outcome) {
    this.calls[id].outcome = outcome
    this.count(`outcome ${outcome}`)
    const place = this.cluster.log.indexOf(id)
    if (outcome !== 'unknown' && (outcome === 'done') !== place >= 0)
      this.violation(`call ${id} ended as ${outcome}, and the log disagrees`)
    if (
      outcome === 'done' &&
      this.views.some((view) => view.status() === 'ready' && view.get().calls <= place)
    )
      this.violation(`a view lacks call ${id}`)
  }

  onError(error) {
    const isExpected = /^the provider is down|^the token function did not return|without signals$/.test(
      error.message,
    )
    if (!['unauthorized', 'unreachable'].includes(error.code) && !isExpected)
      this.violation(`unexpected error: ${error.stack}`)
  }

  token(refusal) {
    const { epoch, provider } = this
    if (refusal !== undefined) this.count('refusal passed')
    if (provider.fault === 'slow') epoch.users.add(provider.account ?? 'guest')
    const answer = provider.token(refusal, this.pick([20, 1000, 20_000]))
    if (answer instanceof Promise) return answer.then((token) => this.noteToken(epoch, token))
    return this.noteToken(epoch, answer)
  }

  noteToken(epoch, token) {
    const user = token === null ? 'guest' : this.provider.userOf(token).caller
    if (token !== null || !epoch.isSignedIn) {
      epoch.users.add(user)
      epoch.first ??= user
    }
    return token
  }

  check() {
    const {
      client,
      clock: { now, wakeAt },
      epoch,
    } = this
    this.namedAt.set(this.provider.named, now)
    for (const view of this.views) {
      const value = view.get()
      if (view.error()?.code === 'invalid') this.count('view over the limit')
      if (value === undefined) continue
      if (value.user !== client.caller)
        this.violation(`a view shows the value of ${value.user} to ${client.caller}`)
      if (now > Math.max(epoch.startedAt, wakeAt) + RECONNECT_MS && !epoch.users.has(value.user))
        this.violation(`a view shows the previous user ${value.user}`)
      const goneMs = now - Math.max(this.namedAt.get(value.user), wakeAt)
      if (view.status() === 'ready' && goneMs > PREVIOUS_USER_MS_MAX)
        this.violation(`a view is still live for ${value.user}, who left ${goneMs} ms ago`)
      if (view.status() === 'ready' && now > wakeAt + WAKE_MS && now - value.at > AGE_MS_MAX)
        this.violation(`a ready view is ${now - value.at} ms old`)
    }
  }

  // The cluster calls the following methods.

  userOf = (token) => this.provider.userOf(token)

  hello({ token }) {
    if (token === undefined && this.epoch.isSignedIn)
      this.violation('a signed-in page became a guest by itself')
    this.epoch.isSignedIn ||= token !== undefined
  }

  otherUser() {
    this.count('other user')
    this.epoch = newEpoch(this.clock.now, true)
  }

  performed(id, caller) {
    const { users, epoch, outcome, signedIn } = this.calls[id]
    if (!signedIn.has(caller)) this.violation(`call ${id} ran as the previous user ${caller}`)
    if (!users.has(caller) && epoch?.first !== caller)
      this.violation(`call ${id} of ${[...users].join(' or ')} ran as another user, ${caller}`)
    if (outcome !== undefined && outcome !== 'unknown')
      this.violation(`call ${id} ran after it ended as ${outcome}`)
    if (this.cluster.log.includes(id)) this.violation(`call ${id} ran twice`)
  }

  signalled(id, caller) {
    this.count('signal sent')
    if (!this.actions[id].has(caller)) this.violation(`a signal was sent as the previous user ${caller}`)
  }

  tooOld(id) {
    if (this.clock.now - this.calls[id].madeAt < 60_000)
      this.violation(`the new call ${id} has a time from before a sleep`)
  }
}
