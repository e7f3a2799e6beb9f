// Recognizes an input that repeats the one before it: the second click of a double click or a double tap, or a key that is held.
// A call often ends before that click, which then lands on another button.

/** Safari does not count taps in `detail`, so two taps are compared by their time and place. */
const TAP_MS_MAX = 350
const TAP_DISTANCE_MAX = 24

/** @type {PointerEvent | null} */
let lastTap = null
let isSecondTap = false

/** Set during the task of such an input, which includes the `submit` and `change` events that it causes. @type {Event | null} */
let repeat = null

/** @param {Event} event @param {boolean} repeats */
function note(event, repeats) {
  repeat = repeats ? event : null
  if (!repeats) return
  setTimeout(() => {
    if (repeat === event) repeat = null
  })
}

/** @param {PointerEvent} event */
function onPointerDown(event) {
  const before = lastTap
  lastTap = event.pointerType === 'mouse' ? null : event
  isSecondTap =
    before !== null &&
    lastTap !== null &&
    event.timeStamp - before.timeStamp < TAP_MS_MAX &&
    Math.hypot(event.clientX - before.clientX, event.clientY - before.clientY) < TAP_DISTANCE_MAX
  note(event, false)
}

/** @param {MouseEvent} event */
function onClick(event) {
  // A key, a label or a script has caused a click without a count, which belongs to that input.
  if (event.detail > 0) note(event, event.detail > 1 || isSecondTap)
}

/** @param {KeyboardEvent} event */
function onKeyDown(event) {
  // A held arrow or letter is meant to repeat.
  note(event, event.repeat && event.key === 'Enter')
}

/** Starts to watch the page's inputs. A second call changes nothing. */
export function watchInputs() {
  globalThis.window?.addEventListener?.('pointerdown', onPointerDown, true)
  globalThis.window?.addEventListener?.('click', onClick, true)
  globalThis.window?.addEventListener?.('keydown', onKeyDown, true)
}

/** Returns whether the input that the page is handling repeats the one before it. */
export const isRepeat = () => repeat !== null
