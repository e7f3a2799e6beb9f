// Shows three views, and performs a mutation for each click. The page enforces no rule: the cluster does, and the page shows its rejections.

// @ts-ignore: the users' port serves this module.
import { connect } from '/users.js'
import { finishSignIn, signIn, signOut, token } from './sign-in.js'

/** @typedef {{ seat: string, until?: number | null, name?: string }} Booking a predicted hold has no `until` */
/** @typedef {{ name: string | null, isAdmin: boolean, seats: Booking[] }} Mine */
/** @typedef {{ seat: string, isFree: boolean }[][]} Rows */

const LABELS = { free: 'free', taken: 'taken', held: 'held for you', booked: 'booked for you' }
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: 'short' })
const grid = /** @type {HTMLTableElement} */ (element('#seats'))
let shownStatus = 'loading'

await finishSignIn().catch(showProblem)

// While `token` returns null, the visitor is a guest.
const client = connect(location.origin, { token })
const seats = client.view('seats', [])
const mine = client.view('mine', [])
// The cluster refuses this view to customers. It then has no value.
const all = client.view('all', [])

for (const source of [client, seats, mine, all]) source.subscribe(show)
// A double click counts once. Otherwise its second click would release the seat that it has held, or the next seat of a list.
addEventListener('click', (event) => event.detail > 1 && event.stopPropagation(), { capture: true })
element('#sign-in').addEventListener('click', () => signIn().catch(showProblem))
element('#sign-out').addEventListener('click', () => client.signOut(signOut).catch(showProblem))
element('#confirm').addEventListener('click', confirmHolds)
grid.addEventListener('keydown', moveFocus)
grid.addEventListener('focusin', ({ target }) => {
  // The grid is a single tab stop.
  for (const button of grid.querySelectorAll('button')) button.tabIndex = button === target ? 0 : -1
})

/** @param {HTMLElement} button @param {string} seat */
function choose(button, seat) {
  if (button.dataset.kind === 'held') return release(seat)
  if (button.dataset.kind === 'booked')
    return say(`${seat} is booked for you. You can release it under "Your seats".`)
  // The seat appears as held at once. The cluster's answer replaces this prediction.
  /** @param {Mine} value */
  const withHold = (value) => ({
    ...value,
    seats: [...value.seats.filter((own) => own.seat !== seat), { seat }],
  })
  const isLikely = button.dataset.kind === 'free' && mine.get()?.name
  return perform(
    'hold',
    [seat],
    `${seat} is held for you. Confirm it to keep it.`,
    isLikely ? { mine: withHold } : {},
  )
}

/** @param {string} seat */
function release(seat) {
  return perform('release', [seat], `${seat} is free again.`)
}

function confirmHolds() {
  const held = heldSeats()
  element('#mine-title').focus()
  return perform('confirm', [held], `Booked: ${held.join(', ')}.`)
}

/** @param {string} method @param {unknown[]} args @param {string} success @param {object} [predict] */
async function perform(method, args, success, predict) {
  say('')
  // Only the user's next change hides a failure. The success of an earlier call does not.
  element('#problem').textContent = ''
  try {
    await client.perform(method, args, { predict })
    say(success)
  } catch (/** @type {any} */ error) {
    showProblem(
      error.code === 'rejected'
        ? error
        : { message: 'The service did not answer. Check your seats, and try again.' },
    )
  }
}

function heldSeats() {
  return /** @type {Mine} */ (mine.get()).seats.filter(({ until }) => until !== null).map(({ seat }) => seat)
}

function show() {
  showConnection()
  /** @type {Rows | undefined} */
  const rows = seats.get()
  /** @type {Mine | undefined} */
  const own = mine.get()
  /** @type {Booking[] | undefined} */
  const bookings = all.get()
  element('#all').hidden = !bookings
  showBookings(element('#all'), bookings ?? [], 'No seat is taken.')
  if (!rows || !own) return

  element('#name').textContent = own.name && `${own.name}${own.isAdmin ? ' (administrator)' : ''}`
  element('#sign-in').hidden = own.name !== null
  element('#sign-out').hidden = own.name === null
  showHall(rows, own)
  showBookings(
    element('#mine'),
    own.seats,
    own.name === null ? 'Sign in to book seats.' : 'Choose a free seat to hold it.',
  )
  const held = heldSeats().length
  element('#confirm').hidden = held === 0
  element('#confirm').textContent = held === 1 ? 'Confirm 1 seat' : `Confirm ${held} seats`
}

function showConnection() {
  const status = client.status()
  if (status === shownStatus) return
  shownStatus = status
  element('#status').textContent = status === 'offline' ? 'Offline. Reconnecting.' : ''
  if (status === 'refused') {
    showProblem({ message: 'The service did not accept your sign-in. Sign out, and try again.' })
    element('#sign-out').hidden = false
  }
}

/** @param {Rows} rows @param {Mine} own */
function showHall(rows, own) {
  if (grid.rows.length === 0) buildHall(rows)
  const buttons = grid.querySelectorAll('button')
  for (const [place, { seat, isFree }] of rows.flat().entries()) {
    const booking = own.seats.find((one) => one.seat === seat)
    const kind = booking ? kindOf(booking) : isFree ? 'free' : 'taken'
    if (own.name !== null && !booking && ['held', 'booked'].includes(buttons[place].dataset.kind ?? ''))
      say(`${seat} is no longer yours.`)
    buttons[place].dataset.kind = kind
    buttons[place].ariaLabel = `${seat}, ${LABELS[kind]}`
  }
  element('#free').textContent =
    `${rows.flat().filter(({ isFree }) => isFree).length} of ${buttons.length} free`
}

/** @param {Rows} rows */
function buildHall(rows) {
  for (const row of rows) {
    const line = grid.insertRow()
    for (const { seat } of row) {
      const tabIndex = seat === rows[0][0].seat ? 0 : -1
      const button = Object.assign(document.createElement('button'), {
        type: 'button',
        className: 'seat',
        textContent: seat,
        tabIndex,
      })
      button.addEventListener('click', () => choose(button, seat))
      line.insertCell().append(button)
    }
  }
}

/** Updates a list in place, so that its buttons keep the focus. @param {HTMLElement} section @param {Booking[]} bookings @param {string} hint */
function showBookings(section, bookings, hint) {
  const list = element('ul', section)
  element('.hint', section).textContent = bookings.length === 0 ? hint : ''
  for (const item of list.querySelectorAll('li')) {
    if (bookings.some(({ seat }) => seat === item.dataset.seat)) continue
    if (item.contains(document.activeElement)) element('h2', section).focus()
    item.remove()
  }
  for (const [place, booking] of bookings.entries()) {
    const { seat, until, name = '' } = booking
    const item = element(`[data-seat=${seat}]`, list) ?? newItem(seat)
    if (list.children[place] !== item) list.insertBefore(item, list.children[place] ?? null)
    element('.seat', item).dataset.kind = kindOf(booking)
    element('.who', item).textContent = name
    element('.state', item).textContent =
      until === null ? 'Booked' : until === undefined ? 'Holding' : `Held until ${clock.format(until)}`
  }
}

/** @param {string} seat */
function newItem(seat) {
  const item = element(
    'li',
    document.importNode(/** @type {HTMLTemplateElement} */ (element('#booking')).content, true),
  )
  item.dataset.seat = seat
  element('.seat', item).textContent = seat
  element('button', item).ariaLabel = `Release ${seat}`
  element('button', item).addEventListener('click', () => release(seat))
  return item
}

/** @param {Booking} booking */
function kindOf({ until }) {
  return until === null ? 'booked' : 'held'
}

/** Moves between seats with the arrow keys. @param {KeyboardEvent} event */
function moveFocus(event) {
  const step = { ArrowLeft: [0, -1], ArrowRight: [0, 1], ArrowUp: [-1, 0], ArrowDown: [1, 0] }[event.key]
  const cell = document.activeElement?.closest('td')
  if (!step || !cell) return
  event.preventDefault()
  const { rowIndex } = /** @type {HTMLTableRowElement} */ (cell.parentElement)
  grid.rows[rowIndex + step[0]]?.cells[cell.cellIndex + step[1]]?.querySelector('button')?.focus()
}

/** @param {string} text */
function say(text) {
  if (shownStatus === 'ready') element('#status').textContent = text
}

/** @param {{ message: string }} problem */
function showProblem({ message }) {
  if (shownStatus === 'ready') element('#status').textContent = ''
  element('#problem').textContent = message
}

/** @param {string} selector @param {ParentNode} [parent] */
function element(selector, parent = document) {
  return /** @type {HTMLElement} */ (parent.querySelector(selector))
}
