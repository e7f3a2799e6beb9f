// Plays the bank. Pages pay within new groups of accounts and within old ones, which sleep. An operator closes them by their timers.
import { isDeepStrictEqual } from 'node:util'
import { views } from '../app.js'
import { forEach, openPage, operate, range, read, request, roomsAt, settings, until } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { count, counts, expectEqual, fail, shown } from './report.mjs'

const pages = await Promise.all(range(6).map(() => openPage()))
let payments = new Outcomes()
let number = 0
let firstGroup = 0
let nextGroup = 0

/** @param {number[]} amounts */
const sum = (amounts) => amounts.reduce((total, amount) => total + amount, 0)

/** @param {number} group */
const roomsOf = (group) => range(4).map((nth) => `${group}-${nth}`)

/** Each page follows one group, whose sum must hold in every update. Every second page also has a select. @type {{ group: number, view: any, select: any }[]} */
let followed = []

function follow() {
  for (const { view, select } of followed) [view, select].forEach((open) => open?.close())
  followed = pages.map(({ client }, nth) => {
    const view = client.view('group', [], { room: `${firstGroup + nth}-0` })
    view.subscribe(() => {
      if (view.status() === 'ready' && sum(view.get()) !== 0)
        fail(`a view shows half of a payment: ${shown(view.get())}`)
      count('updates added up')
    })
    const group = firstGroup + nth
    const select = nth % 2 === 0 ? client.view('books', [], { room: `${firstGroup + nth}-0` }) : null
    for (const open of select ? [view, select] : []) {
      open.subscribe(() => {
        if (view.status() !== 'ready' || select.status() !== 'ready') return
        const [{ total, balances }] = select.get()
        expectEqual(
          `the select of group ${group}`,
          [total, roomsOf(group).map((room) => JSON.parse(balances)[room] ?? 0)],
          [0, view.get()],
        )
        count('selects compared')
      })
    }
    return { group, view, select }
  })
}
follow()

/** @param {number} group @param {number} from @param {number[]} others */
function pay(group, from, others) {
  const id = `p${(number += 1)}`
  return payments.add(
    id,
    pages[number % pages.length].perform(
      'pay',
      [id, others, 1 + (number % 20)],
      `${group}-${from}`,
      'room_full',
    ),
  )
}

export const method = 'pay'

/** @param {object} rooms */
export const sizeOf = (rooms) => Object.keys(rooms).length

/** @param {number} size */
export const grow = (size) =>
  forEach(range(Math.ceil(size / 4)), () => {
    const group = nextGroup++
    const old = firstGroup + Math.floor(Math.random() * (nextGroup - firstGroup))
    return Promise.all([
      pay(group, 0, [1, 2, 3]),
      pay(old, number % 4, [(number + 1) % 4]),
      pay(firstGroup + (number % 6), 3, [0, 2]),
    ])
  })

/** @param {Record<string, any>} rooms */
export function check(rooms) {
  /** @type {Map<string, number[]>} */
  const amounts = new Map()
  for (const [room, { balance, bookings }] of Object.entries(rooms)) {
    expectEqual(
      `the balance of ${room}`,
      balance,
      sum(bookings.map((/** @type {any} */ [, amount]) => amount)),
    )
    for (const [id, amount] of bookings) amounts.set(id, [...(amounts.get(id) ?? []), amount])
  }
  for (const [id, parts] of amounts)
    if (sum(parts) !== 0) fail(`the payment ${id} has the parts ${shown(parts)}`)
  payments.check([...amounts].flatMap(([id, parts]) => parts.filter((amount) => amount < 0).map(() => id)))
}

/** Waits until each page shows what the view returns in V8. */
const expectViews = () =>
  until('the views show the state', async () => {
    const { state } = await read()
    const wrong = followed.filter(
      ({ group, view, select }) =>
        (select && select.status() !== 'ready') ||
        !isDeepStrictEqual(
          view.get(),
          views.group({
            room: `${group}-0`,
            read: (/** @type {string} */ room) => state[room] ?? { balance: 0 },
          }),
        ),
    )
    return wrong.length === 0 || wrong.map(({ group, view }) => [group, view.status(), view.get()])
  })

/** Compares the tables of a node with its rooms at their index. Returns `false` if the node cannot say now. @param {string} node */
async function compareTables(node) {
  const sql =
    'select room, balance, (select json_group_array(json(value) order by nth, part) from bookings where room = accounts.room) from accounts order by room'
  const { status, body } = await request(node, '/sql', { sql })
  if (![0, 200, 503].includes(status)) fail(`${node} answered ${status} for its tables: ${shown(body)}`)
  const { body: list } = await request(node, '/rooms?limit=10000')
  const rooms = status === 200 && list.index === body.index && (await roomsAt(node, body.index, list.rooms))
  if (!rooms) return false
  const built = Object.entries(rooms).map((/** @type {[string, any]} */ [room, { balance, bookings }]) => [
    room,
    balance,
    JSON.stringify(bookings.flat()),
  ])
  expectEqual(`the tables of ${node} at index ${body.index}`, body.rows, built)
  count('tables compared')
  return true
}

export const healed = () =>
  forEach(settings.operators, (node) => until(`${node} shows its tables`, () => compareTables(node)))

/** Pays a room until it is full, and adds up its group at each of the last indexes. */
export async function atPeak() {
  const full = `${firstGroup}-1`
  const refusals = counts.room_full ?? 0
  await until('a full room has failed a call', async () => {
    await operate('fill', [200_000], full)
    await pay(firstGroup, 0, [2, 1])
    return (counts.room_full ?? 0) > refusals
  })
  await operate('fill', [0], full)
  await forEach(range(12), (nth) => pay(firstGroup, nth % 4, [(nth + 1) % 4]))
  const { index, state } = await read()
  check(state)
  for (const past of range(Math.min(16, index))) {
    const group = await roomsAt(
      settings.operators[past % settings.operators.length],
      index - past,
      roomsOf(firstGroup).filter((room) => room in state),
    )
    if (group === null) continue
    expectEqual(
      `the sum of a group at index ${index - past}`,
      sum(Object.values(group).map((/** @type {any} */ account) => account?.balance ?? 0)),
      0,
    )
    count('past sums checked')
  }
  await forEach(settings.operators, compareTables)
  await expectViews()
}

/** @param {Record<string, any>} rooms */
export function drain(rooms) {
  expectEqual('the sum of all accounts', sum(Object.values(rooms).map(({ balance }) => balance)), 0)
  const mayClose = (/** @type {string} */ room) =>
    !room.endsWith('-0') ||
    roomsOf(parseInt(room))
      .slice(1)
      .every((other) => !(other in rooms))
  return forEach(
    Object.keys(rooms).filter(
      (room) => rooms[room].closesAt === null && !rooms[room].closed && mayClose(room),
    ),
    (room) => operate('close', [], room),
  )
}

export async function drained() {
  await expectViews()
  payments = new Outcomes()
  firstGroup = nextGroup += 6
  follow()
}
