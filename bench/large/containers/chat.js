/** A chat room for `cargo xtask bench large`. */

/** @typedef {{ messages: { from: string, text: string }[], read: Record<string, number> }} State */
/** @typedef {{ from?: string, text?: string, reader?: string, length?: number }} Action */
/** @typedef {{ state: State, caller: string }} Context */

export const rooms = true

/** @type {State} */
export const initialState = { messages: [], read: {} }

export const methods = {
  post: (/** @type {Context} */ { caller }, /** @type {string} */ text) => ({ from: caller, text }),
  markRead: (/** @type {Context} */ { caller }) => ({ reader: caller }),
}

export const internal = {
  /** Adds or removes messages. */
  resize: (/** @type {Context} */ _, /** @type {number} */ length) => ({ length }),
}

export const views = {
  latest: (/** @type {Context} */ { state }) => state.messages.slice(-50),
  unread: (/** @type {Context} */ { state, caller }) => state.messages.length - (state.read[caller] ?? 0),
}

/** @param {State} state @param {Action} action */
export function reduce({ messages, read }, { from, text = '', reader, length }) {
  if (from !== undefined) messages.push({ from, text })
  if (reader !== undefined) read[reader] = messages.length
  if (length === undefined) return
  for (let nth = messages.length; nth < length; nth++)
    messages.push({ from: `user ${nth % 300}`, text: `message ${nth} `.padEnd(80, '.') })
  messages.length = length
}
