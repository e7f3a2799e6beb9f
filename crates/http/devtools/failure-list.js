// Lists the reports of failures, each with its stack, room and caller.

import { arrange, badge, code, empty, facts, h, muted, patch } from './dom.js'
import { callerLink, roomLink } from './filters.js'
import { clip, count, dateTime, plural, shortIds } from './values.js'

/**
 * @typedef {object} Report
 * @property {string} id
 * @property {number} time_ms
 * @property {string} node
 * @property {string} type
 * @property {string | null} function
 * @property {string | null} room
 * @property {string | null} caller
 * @property {string} message
 * @property {string | null} stack
 */

/** @typedef {{type: string, function: string | null, count: number}} Omitted */
/** @typedef {{id?: string, function?: string, room?: string | null, caller?: string}} FailureQuery */

const OMITTED_SHOWN = 10

/** @param {Report} report */
const entryOf = ({ id, time_ms: time, node, type, function: name, room, caller, message, stack }) =>
  h(
    'details',
    { class: 'failure' },
    h(
      'summary',
      null,
      h(
        'span',
        { class: 'row' },
        name !== null && code(h('strong', null, clip(name, 80))),
        badge(type),
        h('span', { class: 'muted when' }, dateTime(time)),
      ),
      h('span', { class: 'bad toned message' }, clip(shortIds(message), 200)),
    ),
    h(
      'div',
      { class: 'stack' },
      facts([
        ['Id', code(id)],
        ['Room', room !== null && roomLink(room, { tab: 'functions' })],
        ['Caller', caller !== null && callerLink(caller, { tab: 'functions' })],
        ['Node', node],
      ]),
      h(
        'pre',
        { class: 'block' },
        message,
        stack && h('span', { class: 'muted' }, `\n${stack.replace(/^/gm, '  at ')}`),
      ),
    ),
  )

/** @param {Omitted[]} omitted */
function omittedNote(omitted) {
  if (omitted.length === 0) return null
  const largest = omitted.toSorted((a, b) => b.count - a.count).slice(0, OMITTED_SHOWN)
  const all = omitted.reduce((sum, one) => sum + one.count, 0)
  return muted(
    `The nodes have omitted ${plural(all, 'report')}: `,
    largest.map((one) => `${count(one.count)} of ${clip(one.function ?? one.type, 60)}`).join(', '),
    omitted.length > largest.length ? ', and others.' : '.',
  )
}

/** @param {FailureQuery} query */
function nothingFound(query) {
  if (query.id !== undefined)
    return empty(
      'No node has this failure',
      'A node keeps only its latest reports, and none across a restart. Search the nodes’ logs for the id.',
    )
  if (Object.values(query).some(Boolean)) return empty('No failure matches', 'Remove a filter to see more.')
  return empty('No failures', 'An exception in a function appears here. A rejection does not.')
}

export function createFailureList() {
  /** An entry stays the same element, so that it stays open. @type {Map<string, HTMLDetailsElement>} */
  let entries = new Map()
  let openedId = ''
  const list = h('div', { class: 'failures' })
  const notes = h('div', { class: 'stack' })

  /** @param {Report[]} reports */
  function showReports(reports) {
    entries = new Map(
      reports.map((report) => {
        const key = JSON.stringify([report.id, report.node, report.time_ms])
        return [key, entries.get(key) ?? entryOf(report)]
      }),
    )
    arrange(list, [...entries.values()])
  }

  return {
    element: h('div', { class: 'stack' }, list, notes),

    /**
     * @param {{failures: Report[], omitted: Omitted[]}} answer
     * @param {FailureQuery} query
     * @param {number} limit
     */
    show({ failures, omitted }, query, limit) {
      showReports(failures)
      const foundId = failures.length > 0 ? (query.id ?? '') : ''
      if (foundId !== '' && foundId !== openedId) for (const entry of entries.values()) entry.open = true
      openedId = foundId
      patch(
        notes,
        failures.length === 0 && nothingFound(query),
        failures.length >= limit && muted(`These are the newest ${count(limit)}.`),
        foundId === '' && omittedNote(omitted),
      )
    },

    showInvalidId() {
      showReports([])
      openedId = ''
      patch(notes, empty('This is not the id of a failure', 'An id has 16 hexadecimal digits.'))
    },
  }
}
