// Converts updates to the text that a state can hold, and back.

/** A call takes only so many arguments. */
const SLICE_BYTES = 8192

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
  const slices = []
  for (let start = 0; start < bytes.length; start += SLICE_BYTES)
    slices.push(Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + SLICE_BYTES)))
  return btoa(slices.join(''))
}

/** Throws if the text is not base64. @param {string} text */
export function fromBase64(text) {
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let nth = 0; nth < bytes.length; nth++) bytes[nth] = binary.charCodeAt(nth)
  return bytes
}
