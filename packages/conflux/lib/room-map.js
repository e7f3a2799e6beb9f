'use strict'
// The states of all rooms, in a persistent AVL tree. Users choose the names, so a hash table could be made to degenerate.

/** @typedef {{ name: string, state: any, left: Tree, right: Tree, height: number }} Entry */
/** @typedef {Entry | null} Tree */

/** @param {Tree} tree */
const heightOf = (tree) => (tree === null ? 0 : tree.height)

/** @param {Tree} left @param {Entry} entry @param {Tree} right @returns {Entry} */
const joined = (left, { name, state }, right) => ({
  name,
  state,
  left,
  right,
  height: Math.max(heightOf(left), heightOf(right)) + 1,
})

/** Joins two trees whose heights differ by at most 2. @param {Tree} left @param {Entry} entry @param {Tree} right @returns {Entry} */
function balanced(left, entry, right) {
  if (left !== null && left.height > heightOf(right) + 1) {
    const inner = left.right
    if (inner === null || inner.height <= heightOf(left.left))
      return joined(left.left, left, joined(inner, entry, right))
    return joined(joined(left.left, left, inner.left), inner, joined(inner.right, entry, right))
  }
  if (right !== null && right.height > heightOf(left) + 1) {
    const inner = right.left
    if (inner === null || inner.height <= heightOf(right.right))
      return joined(joined(left, entry, inner), right, right.right)
    return joined(joined(left, entry, inner.left), inner, joined(inner.right, right, right.right))
  }
  return joined(left, entry, right)
}

/** @param {Tree} tree @param {string} name */
function find(tree, name) {
  while (tree !== null && tree.name !== name) tree = name < tree.name ? tree.left : tree.right
  return tree
}

/** Sets a room's state, or removes the room if `state` is `undefined`. @param {Tree} tree @param {string} name @param {any} state @returns {Tree} */
function changed(tree, name, state) {
  if (tree === null) return state === undefined ? null : { name, state, left: null, right: null, height: 1 }
  const { left, right, height } = tree
  if (name !== tree.name)
    return name < tree.name
      ? balanced(changed(left, name, state), tree, right)
      : balanced(left, tree, changed(right, name, state))
  if (state !== undefined) return { name, state, left, right, height }
  if (right === null) return left
  let next = right
  while (next.left !== null) next = next.left
  return balanced(left, next, changed(right, next.name, undefined))
}

/** Converts each state, in the order of the names. @param {Tree} tree @param {(state: any, name: string) => any} convert @returns {Tree} */
function mapped(tree, convert) {
  if (tree === null) return null
  const { name, height } = tree
  const left = mapped(tree.left, convert)
  return { name, state: convert(tree.state, name), left, right: mapped(tree.right, convert), height }
}

/** @param {Tree} tree @param {string[]} names */
function addNames(tree, names) {
  if (tree === null) return names
  addNames(tree.left, names).push(tree.name)
  return addNames(tree.right, names)
}

/** Orders names as Rust does. The tree orders them by UTF-16, where an emoji precedes U+E000. @param {string} one @param {string} other */
function byCodePoints(one, other) {
  let same = 0
  while (same < one.length && one.charCodeAt(same) === other.charCodeAt(same)) same += 1
  return (one.codePointAt(same) ?? -1) - (other.codePointAt(same) ?? -1)
}

/** Adds the rooms of `tree` that `other` lacks or has with another state. Skips shared subtrees. @param {Tree} tree @param {Tree} other @param {Set<string>} names */
function addDifferent(tree, other, names) {
  if (tree === null) return names
  const twin = find(other, tree.name)
  if (twin === tree) return names
  if (twin?.state !== tree.state) names.add(tree.name)
  addDifferent(tree.left, other, names)
  return addDifferent(tree.right, other, names)
}

/** An immutable map from names to states. A change shares all but a logarithmic number of entries with the original. */
class RoomMap {
  #root

  /** @param {Tree} [root] */
  constructor(root = null) {
    this.#root = root
  }

  /** Returns `undefined` if the room does not exist. @param {string} name */
  get(name) {
    return find(this.#root, name)?.state
  }

  /** Returns a copy in which a room has this state, or does not exist if `state` is `undefined`. @param {string} name @param {any} state */
  with(name, state) {
    return new RoomMap(changed(this.#root, name, state))
  }

  /** @param {(state: any, name: string) => any} convert */
  map(convert) {
    return new RoomMap(mapped(this.#root, convert))
  }

  /** Returns the names in sorted order. @returns {string[]} */
  names() {
    return addNames(this.#root, []).toSorted(byCodePoints)
  }

  /** Returns the names of the rooms that were created, changed or removed since `earlier`. @param {RoomMap} earlier @returns {string[]} */
  changedSince(earlier) {
    return [
      ...addDifferent(this.#root, earlier.#root, addDifferent(earlier.#root, this.#root, new Set())),
    ].toSorted()
  }
}

module.exports = { RoomMap, byCodePoints }
