// The request id under which the cluster records a call from the operators' socket. It must match `page_key` in `src/socket`.

/** Returns the id for `GET /outcome` and for a repeat by `POST /perform`. @param {string} page 32 hex digits @param {number} number */
export const requestIdOf = (page, number) => `page:${sha256(JSON.stringify([null, page])).slice(0, 32)}:${number.toString(16).padStart(16, '0')}`

/** Returns the first 32 bits after the point. */
const fraction = (/** @type {number} */ root) => (root % 1) * 2 ** 32 >>> 0

/** Returns the XOR of several right rotations. */
const rotated = (/** @type {number} */ word, /** @type {number[]} */ ...counts) => counts.reduce((all, n) => all ^ (word >>> n | word << 32 - n), 0)

/** Hashes up to 55 characters of ASCII, which is one block. Pages without https have no `crypto.subtle`. @param {string} text */
function sha256(text) {
  /** @type {number[]} */
  const primes = []
  for (let n = 2; primes.length < 64; n++) if (primes.every((prime) => n % prime !== 0)) primes.push(n)
  const words = new Uint32Array(64)
  for (const [i, character] of [...text, '\x80'].entries()) words[i >> 2] |= character.charCodeAt(0) << 24 - i % 4 * 8
  words[15] = text.length * 8
  for (let i = 16; i < 64; i++) {
    const [far, near] = [words[i - 15], words[i - 2]]
    words[i] = words[i - 16] + (rotated(far, 7, 18) ^ far >>> 3) + words[i - 7] + (rotated(near, 17, 19) ^ near >>> 10)
  }
  const start = primes.slice(0, 8).map((prime) => fraction(Math.sqrt(prime)))
  const end = primes.reduce(([a, b, c, d, e, f, g, h], prime, i) => {
    const sum = h + rotated(e, 6, 11, 25) + (e & f ^ ~e & g) + fraction(Math.cbrt(prime)) + words[i]
    return [sum + rotated(a, 2, 13, 22) + (a & b ^ a & c ^ b & c) >>> 0, a, b, c, d + sum >>> 0, e, f, g]
  }, start)
  return end.map((word, i) => (word + start[i] >>> 0).toString(16).padStart(8, '0')).join('')
}
