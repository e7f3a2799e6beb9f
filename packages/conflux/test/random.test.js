'use strict'
// A node inside Node must draw the values that crates/core draws, or data could not move between them.
const assert = require('node:assert/strict')
const { createCipheriv } = require('node:crypto')
const { test } = require('node:test')
const { DECIDE, REDUCE, randomOf } = require('../lib/random')

test('the draws of a keyed batch are the ChaCha20 stream of its call', () => {
  const key = Buffer.from(Array.from({ length: 32 }, (_, nth) => 255 - 7 * nth))
  for (const [nth, stream] of [
    [0, DECIDE],
    [0, REDUCE],
    [1023, REDUCE],
  ]) {
    const counterAndNonce = Buffer.alloc(16)
    counterAndNonce.writeUInt32LE(2 * nth + stream, 8)
    const bytes = createCipheriv('chacha20', key, counterAndNonce).update(Buffer.alloc(8 * 40))
    const expected = Array.from(
      { length: 40 },
      (_, at) => Number(bytes.readBigUInt64LE(8 * at) >> 11n) / 2 ** 53,
    )
    assert.deepEqual(Array.from({ length: 40 }, randomOf(key.toString('hex'), nth, stream).random), expected)
  }
})
