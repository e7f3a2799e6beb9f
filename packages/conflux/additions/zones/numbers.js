// The subset of `Intl.NumberFormat` with which Luxon formats durations: plain digits in American English, without grouping.

import { chosen, localeOf, unsupported } from './format.js'

/** The standard's options other than `minimumIntegerDigits`, each with its supported values. @type {Record<string, any[]>} */
const OPTIONS = {
  useGrouping: [false],
  signDisplay: ['auto', 'always', 'never'],
  style: ['decimal'],
  notation: ['standard'],
  numberingSystem: ['latn'],
  minimumFractionDigits: [],
  maximumFractionDigits: [],
  minimumSignificantDigits: [],
  maximumSignificantDigits: [],
  roundingIncrement: [],
  roundingMode: [],
  roundingPriority: [],
}

const FRACTION_DIGITS = 3
const INTEGER_DIGITS_MAX = 21

/** @param {string | string[]} [locales] @param {Record<string, any>} [options] */
export function NumberFormat(locales, options = {}) {
  localeOf(locales)
  const { useGrouping, signDisplay = 'auto' } = chosen(options, OPTIONS, 'NumberFormat')
  if (useGrouping !== false) throw unsupported('Intl.NumberFormat without useGrouping: false')
  const { minimumIntegerDigits: width = 1 } = options
  if (!(width >= 1 && width <= INTEGER_DIGITS_MAX))
    throw new RangeError('minimumIntegerDigits value is out of range.')

  /** @param {number} number */
  function format(number) {
    if (typeof number !== 'number' || !(Math.abs(number) <= Number.MAX_SAFE_INTEGER))
      throw unsupported(`the value ${number} in Intl.NumberFormat`)
    const [whole, fraction] = roundedDigits(Math.abs(number))
    const isNegative = number < 0 || Object.is(number, -0)
    let sign = ''
    if (isNegative && signDisplay !== 'never') sign = '-'
    else if (signDisplay === 'always') sign = '+'
    return `${sign}${whole.padStart(width, '0')}${fraction === '' ? '' : `.${fraction}`}`
  }
  return { format }
}

/**
 * Returns the digits before and after the point. Node rounds the shortest decimal form, so 1.0005 goes up, unlike in `toFixed`.
 *
 * @param {number} size
 */
function roundedDigits(size) {
  // Smaller numbers have an exponent in their text.
  const [whole, fraction = ''] = String(size < 1e-6 ? 0 : size).split('.')
  const padded = fraction.padEnd(FRACTION_DIGITS + 1, '0')
  const carry = padded[FRACTION_DIGITS] >= '5' ? 1n : 0n
  const scaled = BigInt(whole + padded.slice(0, FRACTION_DIGITS)) + carry
  const digits = String(scaled).padStart(FRACTION_DIGITS + 1, '0')
  return [digits.slice(0, -FRACTION_DIGITS), digits.slice(-FRACTION_DIGITS).replace(/0+$/, '')]
}
