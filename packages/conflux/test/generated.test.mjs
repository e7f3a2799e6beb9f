// Compares drafts, patches and the map of rooms with plain values, over long sequences from seeds. No node runs here.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ChangeIsLost, reduced } from '../browser/draft.js'
import { adopted, frozen, patched, reusing } from '../browser/patch.js'
import { changeHashOf, noteChange, patchBetween } from '../lib/changes.js'
import { RoomMap } from '../lib/room-map.js'
import { assertSame } from './conformance/conform.mjs'
import { SEEDS, drawing, generateOperations, onPlainValues } from './conformance/generated.mjs'
import { initialState, reduce } from './conformance/operations.mjs'

const parsed = (text) => frozen(JSON.parse(text))

const isDeeplyFrozen = (value) =>
  typeof value !== 'object' ||
  value === null ||
  (Object.isFrozen(value) && Object.values(value).every(isDeeplyFrozen))

function assertIs(found, text, message) {
  if (JSON.stringify(found) !== text) assertSame(found, JSON.parse(text), message)
  assert.ok(JSON.stringify(found) === text && isDeeplyFrozen(found), message)
}

/** Checks every way in which a page gets from one version to another. The result must not depend on how the versions were made. */
function compareVersions(before, after, at) {
  const patch = patchBetween(before.state, after.state)
  const shown = parsed(before.text)
  if (patch !== null)
    assertIs(patched(shown, JSON.parse(patch)), after.text, `${at}: the patch ${patch.slice(0, 500)}`)
  assertIs(adopted(shown, JSON.parse(after.text)), after.text, `${at}: adopted`)
  assertIs(reusing(before.state, after.state), after.text, `${at}: reusing`)
  assert.equal(
    changeHashOf(before.state, after.state),
    changeHashOf(shown, parsed(after.text)),
    `${at}: the change hash`,
  )
}

/** Runs actions on drafts, with a snapshot now and then, and compares each state with that of `onPlain`, and one in `period` with earlier ones. */
function compareRun(below, first, count, { onDraft, onPlain, period, snapshotPeriod }) {
  const versions = [{ state: parsed(JSON.stringify(first)), text: JSON.stringify(first) }]
  for (let n = 0; n < count; n++) {
    const before = versions.at(-1)
    const plain = onPlain(n, JSON.parse(before.text))
    let state
    try {
      state = reduced(before.state, (draft) => onDraft(draft, plain.action), { onChange: noteChange })
    } catch (error) {
      if (plain.state === undefined || (plain.action.style === 'mixed' && error instanceof ChangeIsLost))
        continue
      throw error
    }
    const after = { state, text: JSON.stringify(plain.state) }
    assertIs(state, after.text, `action ${n}: the state`)
    // The order varies, because a comparison makes `changes.js` remember what it found.
    const others = [
      before,
      versions[below(versions.length)],
      versions.at(-1 - below(Math.min(versions.length, 8))),
    ]
    if (below(period) === 0)
      for (const other of others.slice(below(3))) compareVersions(other, after, `action ${n}`)
    if (below(8 * period) === 0) compareVersions(after, others[2], `action ${n}, backward`)
    versions.push(below(snapshotPeriod) === 0 ? { ...after, state: parsed(after.text) } : after)
  }
  for (const { state, text } of versions) assertIs(state, text, 'an earlier state has changed')
  assert.ok(versions.length > count / 2, 'most actions succeed')
}

/** Makes a few small changes, so that `changes.js` remembers them for a wide object and a long list. */
function changeLittle({ object, list }, numbers) {
  for (const number of numbers) {
    const key = number % 3 === 0 ? `${number % 400}` : `k${number % 400}`
    const at = number % (list.length + 1)
    const changes = [
      () => {
        object[key] = { n: number }
      },
      () => {
        object[key] = number % 2
      },
      () => {
        if (typeof object[key] === 'object') object[key].n += 1
      },
      () => {
        delete object[key]
      },
      () => {
        delete object[key]
        object[key] = 0
      },
      () => {
        list[at] = { n: number % 2 }
      },
      () => {
        if (typeof list[at] === 'object') list[at].n += 1
      },
      () => {
        list.splice(at, number % 3, number % 2)
      },
      () => {
        list.push(number % 2)
      },
      () => {
        list.pop()
      },
    ]
    changes[(number >> 10) % changes.length]()
  }
}

const nameOf = (n) => ['r', '\u{e000}', '😀', ''][n % 4] + n

/** Orders names by their UTF-8, as Rust does. */
const byBytes = (one, other) => Buffer.compare(Buffer.from(one), Buffer.from(other))

for (const seed of SEEDS) {
  test(`generated operations agree on drafts, patches and plain values, seed ${seed}`, () => {
    const calls = generateOperations(seed, 250)
    compareRun(drawing(seed), initialState, calls.length, {
      onDraft: reduce,
      onPlain: (n, state) => onPlainValues(calls[n], state),
      period: 2,
      snapshotPeriod: 10,
    })
  })

  test(`generated small changes give right patches beyond the remembered versions, seed ${seed}`, () => {
    const below = drawing(seed)
    const list = Array.from({ length: 270 }, (_, i) => i)
    function onPlain(_, state) {
      const action = Array.from({ length: 1 + below(4) }, () => below(1 << 20))
      changeLittle(state, action)
      return { action, state }
    }
    const first = { object: Object.fromEntries(list.map((i) => [`k${i}`, i])), list }
    compareRun(below, first, 900, { onDraft: changeLittle, onPlain, period: 10, snapshotPeriod: 2000 })
  })

  test(`generated changes agree in the map of rooms and a Map, seed ${seed}`, () => {
    const below = drawing(seed)
    const model = new Map()
    let rooms = new RoomMap()
    const versions = [{ rooms, model: new Map() }]
    function change(name, state) {
      const before = rooms
      rooms = rooms.with(name, state)
      assert.deepEqual([before.get(name), rooms.get(name)], [model.get(name), state])
      assert.deepEqual(rooms.changedSince(before), state === model.get(name) ? [] : [name])
      if (state === undefined) model.delete(name)
      else model.set(name, state)
      if (below(2 + (model.size >> 2)) > 0) return
      const earlier = versions[below(versions.length)]
      const changed = [...new Set([...model.keys(), ...earlier.model.keys()])].filter(
        (room) => model.get(room) !== earlier.model.get(room),
      )
      assert.deepEqual(rooms.changedSince(earlier.rooms), changed.toSorted())
      versions.push({ rooms, model: new Map(model) })
    }
    for (const size of [3, 40, 2000, 300]) {
      while (model.size < size) change(nameOf(below(2 * size)), [undefined, null, 0, {}][below(4)])
      // A snapshot and an upgrade keep no part of the tree.
      rooms = below(2)
        ? rooms.map((state) => state)
        : rooms.names().reduce((all, name) => all.with(name, rooms.get(name)), new RoomMap())
      const names = [[...model.keys()], rooms.names(), rooms.names().toReversed()][below(3)]
      for (const name of names) change(name, undefined)
      assert.deepEqual(rooms.names(), [])
    }
    for (const { rooms: then, model: its } of versions) {
      assert.deepEqual(
        then.names().map((name) => [name, then.get(name)]),
        [...its].toSorted(([a], [b]) => byBytes(a, b)),
      )
    }
  })
}

test('the map of rooms stays balanced when names are added in order', () => {
  for (const sign of [1, -1]) {
    let rooms = new RoomMap()
    // An unbalanced tree would overflow the stack.
    for (let i = 0; i < 20_000; i++) rooms = rooms.with(`r${200_000 + sign * i}`, i)
    assert.equal(rooms.names().length, 20_000)
  }
})
