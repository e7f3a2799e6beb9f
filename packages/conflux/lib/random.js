'use strict'
// The random streams that are the same on every node, as in `conflux_core::Random`.

const { uuidOf } = require('../cjs/values')

const BITS = (1n << 64n) - 1n

/** @param {bigint} seed @returns {[next: bigint, number: bigint]} */
function step(seed) {
  const next = (seed + 0x9e3779b97f4a7c15n) & BITS
  let z = next
  z = ((z ^ (z >> 30n)) * 0xbf58476d1ce4e5b9n) & BITS
  z = ((z ^ (z >> 27n)) * 0x94d049bb133111ebn) & BITS
  return [next, z ^ (z >> 31n)]
}

/** Which of a call's two streams. */
const DECIDE = 0
const REDUCE = 1

/** Returns the position from which one of the methods or parts of the `nth` call draws. @param {number} nth @param {number} part */
const positionOf = (nth, part) => nth + part * 2 ** 20

/** The words on which the quarter rounds of ChaCha work: first the columns, then the diagonals. */
const QUARTERS = [
  [0, 4, 8, 12],
  [1, 5, 9, 13],
  [2, 6, 10, 14],
  [3, 7, 11, 15],
  [0, 5, 10, 15],
  [1, 6, 11, 12],
  [2, 7, 8, 13],
  [3, 4, 9, 14],
]

/** Returns one block of ChaCha20. Not every build of `node:crypto` has that cipher. @param {Uint32Array} input */
function block(input) {
  const words = input.slice()
  const mix = (
    /** @type {number} */ sum,
    /** @type {number} */ added,
    /** @type {number} */ turned,
    /** @type {number} */ bits,
  ) => {
    const word = words[turned] ^ (words[sum] += words[added])
    words[turned] = (word << bits) | (word >>> (32 - bits))
  }
  for (let round = 0; round < 10; round++) {
    for (const [a, b, c, d] of QUARTERS) {
      mix(a, b, d, 16)
      mix(c, d, b, 12)
      mix(a, b, d, 8)
      mix(c, d, b, 7)
    }
  }
  return words.map((word, i) => word + input[i])
}

/** @param {string} key 64 hex digits @param {number} stream @returns {() => number} */
function keyed(key, stream) {
  const bytes = Buffer.concat([Buffer.from('expand 32-byte k'), Buffer.from(key, 'hex'), Buffer.alloc(16)])
  const input = Uint32Array.from({ length: 16 }, (_, i) => bytes.readUInt32LE(4 * i))
  input[14] = stream
  let words = input
  let at = 16
  return () => {
    if (at === 16) {
      words = block(input)
      input[12] += 1
      at = 0
    }
    at += 2
    return (words[at - 1] * 2 ** 21 + (words[at - 2] >>> 11)) / 2 ** 53
  }
}

/** Returns a stream of a batch below format level 3. @param {string} seed @param {number} stream @returns {() => number} */
function plain(seed, stream) {
  let state = step(BigInt(seed) ^ ((BigInt(stream) * 0xd6e8feb86659fd93n) & BITS))[1]
  return () => {
    const [next, number] = step(state)
    state = next
    return Number(number >> 11n) / 2 ** 53
  }
}

/**
 * Returns `random` and `uuid` of the `nth` call of a batch. They cost nothing until one is called.
 *
 * @param {string} seed the key of the batch, or its seed
 * @param {number} nth
 * @param {number} stream
 */
function randomOf(seed, nth, stream) {
  /** @type {(() => number) | undefined} */
  let draw
  const random = () => (draw ??= (seed.length === 64 ? keyed : plain)(seed, nth * 2 + stream))()
  return { random, uuid: () => uuidOf(random) }
}

module.exports = { DECIDE, REDUCE, positionOf, randomOf }
