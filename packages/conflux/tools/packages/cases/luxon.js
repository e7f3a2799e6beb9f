import 'conflux/zones'
import { DateTime, IANAZone, Settings } from 'luxon'
import { aroundChanges, inChanges } from '../zoned.js'

Settings.now = () => 0

export default {
  arithmetic: aroundChanges((time, zone) => {
    const date = DateTime.fromMillis(time, { zone })
    return [
      date.plus({ days: 1 }),
      date.startOf('day'),
      date.endOf('month'),
      date.set({ hour: 9 }),
      date.isInDST,
    ]
  }),
  formats: aroundChanges((time, zone) =>
    DateTime.fromMillis(time, { zone }).toFormat('ccc d LLLL yyyy HH:mm ZZ'),
  ),
  parsing: inChanges((local, zone) => DateTime.fromISO(local, { zone })),
  names: () => ['europe/berlin', 'US/Eastern', 'Mars/Olympus'].map((name) => IANAZone.isValidZone(name)),
}
