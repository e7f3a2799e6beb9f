// Reminders: once, or every day at an hour (UTC). Times in the state are those of `elapsed`, which no wall clock changes.
const HOUR = 60 * 60 * 1000
const DAY = 24 * HOUR

// When the wall clock next shows an hour. Asked anew each day, as `elapsed` stands still while the cluster is down.
const next = ({ time, elapsed }, hour, skip = 0) => elapsed + skip + DAY - ((time + skip - hour * HOUR) % DAY)

export const initialState = { waiting: [], given: [] }

export const methods = {
  remind: ({ elapsed }, text, ms) => ({ type: 'SET', text, at: elapsed + ms }),
  daily: (context, text, hour) => ({ type: 'SET', text, hour, at: next(context, hour) }),
  give(context, text) {
    const one = context.state.waiting.find((one) => one.text === text)
    if (one?.hour === undefined) return one && { type: 'GIVEN', text }
    // It skips an hour: a wall clock that is a little late must not give it twice.
    return { type: 'GIVEN', text, hour: one.hour, at: next(context, one.hour, HOUR) }
  },
}

export function reduce(state, { type, ...reminder }) {
  state.waiting = state.waiting.filter((one) => one.text !== reminder.text)
  if ('at' in reminder) state.waiting.push(reminder)
  if (type === 'GIVEN') state.given.push(reminder.text)
}

// The earliest one: the cluster performs `give` when its time has come.
export function wake({ waiting }) {
  if (waiting.length === 0) return null
  const { at, text } = waiting.reduce((first, one) => (one.at < first.at ? one : first))
  return { at, method: 'give', args: [text] }
}
