// The states of a client, and the events that change them.

/** @typedef {'loading' | 'ready' | 'offline' | 'refused' | 'closed'} Status */

/**
 * - `welcome`: a node has signed the user in.
 * - `loss`: the socket has ended.
 * - `outage`: every address has failed, or there is no usable token.
 * - `newUser`: the token or the node's answer shows another user.
 * - `refusal`: the client has stopped waiting for a usable token.
 * - `reconnect`, `close`: the application has called that method.
 *
 * @typedef {'welcome' | 'loss' | 'outage' | 'newUser' | 'refusal' | 'reconnect' | 'close'} StatusEvent
 */

/** An event that is not listed leaves the status as it is. @type {Record<Status, Partial<Record<StatusEvent, Status>>>} */
const TRANSITIONS = {
  loading: { welcome: 'ready', outage: 'offline', refusal: 'refused', close: 'closed' },
  ready: {
    loss: 'offline',
    outage: 'offline',
    newUser: 'loading',
    refusal: 'refused',
    reconnect: 'loading',
    close: 'closed',
  },
  offline: {
    welcome: 'ready',
    newUser: 'loading',
    refusal: 'refused',
    reconnect: 'loading',
    close: 'closed',
  },
  refused: { welcome: 'ready', reconnect: 'loading', close: 'closed' },
  closed: {},
}

/** @param {Status} status @param {StatusEvent} event */
export const nextStatus = (status, event) => TRANSITIONS[status][event] ?? status
