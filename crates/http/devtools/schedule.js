// Shows the time of a timer and the totals of effects, for the tabs Rooms and Pending.

import { badge, card, h, prose, table } from './dom.js'
import { count, duration } from './values.js'

/**
 * @typedef {{kind: string, open: number, running: number, stuck: number, succeeded: number, given_up: number, problem: string | null}} EffectKind
 */

/** @param {unknown} exact the milliseconds until a timer is due, which may be a raw value of `parseJson` */
export function dueBadge(exact) {
  const ms = Number(JSON.stringify(exact))
  return ms >= 0 ? badge(`in ${duration(ms)}`, 'info') : badge(`overdue by ${duration(-ms)}`, 'warn')
}

/** The leader's counters reveal a stuck effect in a room that is not on this page of the list. @param {EffectKind[]} all */
export function effectTotals(all) {
  const kinds = all.filter((kind) => kind.open + kind.succeeded + kind.given_up > 0)
  return (
    kinds.length > 0 &&
    card(
      'Effects of all rooms, under this leader',
      table(
        'Effects by kind',
        ['Kind', 'Open', 'Running', 'Succeeded', 'Given up', 'Stuck'],
        kinds.map((kind) => [
          h('strong', null, kind.kind),
          count(kind.open),
          count(kind.running),
          count(kind.succeeded),
          count(kind.given_up),
          kind.stuck > 0
            ? [badge(`${count(kind.stuck)} stuck`, 'bad'), ' ', ...prose(kind.problem ?? '')]
            : '0',
        ]),
      ),
    )
  )
}
