/** Summarizes and formats the figures of a benchmark. */

/** @param {number} value */
export const shown = (value) =>
  value.toLocaleString(
    'en-US',
    Math.abs(value) >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 3 },
  )

/** @param {number[]} values */
export function median(values) {
  const sorted = values.toSorted((one, other) => one - other)
  const middle = (sorted.length - 1) / 2
  return (sorted[Math.floor(middle)] + sorted[Math.ceil(middle)]) / 2
}

/** @param {number[]} latencies */
export function percentiles(latencies) {
  const sorted = Float64Array.from(latencies).toSorted()
  return { p50: sorted[Math.floor(sorted.length * 0.5)], p99: sorted[Math.floor(sorted.length * 0.99)] }
}

/** Shows the median, and the range if the values differ. @param {number[]} values */
export function spread(values, unit = '') {
  if (values.length === 0) return '-'
  const middle = `${shown(median(values))} ${unit}`.trim()
  const least = shown(Math.min(...values))
  const greatest = shown(Math.max(...values))
  return least === greatest ? middle : `${middle} (${least} to ${greatest})`
}

/** Returns a row with the figures of two subjects, and their ratio within each round. @param {string} title @param {string} unit @param {number[][]} pairs */
export function comparison(title, unit, pairs) {
  const sides = [0, 1].map((side) => pairs.map((pair) => pair[side]))
  return [
    title,
    ...sides.map((values) => spread(values, unit)),
    spread(pairs.map(([one, other]) => one / other)),
  ]
}

/** @param {string[]} head @param {string[][]} rows */
export function table(head, rows) {
  if (rows.length === 0) return ''
  const [first, ...rest] = [head, ...rows].map((cells) => `| ${cells.join(' | ')} |\n`)
  return `\n${first}|${'-|'.repeat(head.length)}\n${rest.join('')}`
}
