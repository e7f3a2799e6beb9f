'use strict'
// Checks the ids, the ranges and the bodies of stored files.

const { failure, shown, wrong } = require('./error')

/** Such an id needs no escaping in a path or a URL. */
const ID = /^\w(?:[\w.-]{0,198}[\w-])?$/

/** @param {unknown} id */
const checkedId = (id) =>
  typeof id === 'string' && ID.test(id)
    ? id
    : wrong(
        'id',
        `must be 1 to 200 letters, digits, "_", "-" and inner dots, such as a UUID, not ${shown('id', id).slice(0, 80)}`,
      )

/** @param {any} start @param {any} end */
function checkRange(start, end) {
  if (!(Number.isSafeInteger(start) && Number.isSafeInteger(end) && start >= 0 && start < end))
    wrong(
      'readRange',
      `takes two whole numbers with 0 <= start < end, not ${String(start)} and ${String(end)}`,
    )
}

/** Passes on a body, and fails before its last bytes if it has another length. @param {unknown} body @param {unknown} bytes */
function ofLength(body, bytes) {
  // A request without bytes has no body.
  body ??= new Blob([]).stream()
  if (!(body instanceof ReadableStream))
    return wrong('body', 'must be a ReadableStream, such as request.body or blob.stream()')
  if (typeof bytes !== 'number' || !Number.isSafeInteger(bytes) || bytes < 0)
    return wrong('bytes', `must be the length of the body, not ${String(bytes)}`)
  let count = 0
  /** @type {Uint8Array | undefined} */
  let last
  return body.pipeThrough(
    new TransformStream({
      transform(chunk, output) {
        if (!(chunk instanceof Uint8Array)) wrong('body', `must yield bytes, not a ${typeof chunk}`)
        count += chunk.length
        if (count > bytes) throw failure('invalid', `the body has more than the announced ${bytes} bytes`)
        // S3 stores the object as soon as it has the announced bytes.
        if (count < bytes) output.enqueue(chunk)
        else last ??= chunk
      },
      flush(output) {
        if (count < bytes) throw failure('invalid', `the body has ended after ${count} of ${bytes} bytes`)
        if (last) output.enqueue(last)
      },
    }),
  )
}

module.exports = { checkRange, checkedId, ofLength }
