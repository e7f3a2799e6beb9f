// Gives a script's `localeCompare` the order that Node has for Latin text: the root order of the Unicode Collation Algorithm.
//
// Letters decide first, then their accents, and then their case. Other symbols precede the currencies, and other alphabets follow the Latin one,
// both by their code points.

/** The characters that have no decomposition, in order. */
const SYMBOLS =
  '\t\n\v\f\r\x85\u2028\u2029 _-‐‒–—―⁓,;⁏:!¡?¿‽.·\'‹›"«»()[]{}‖§¶@*/\\&#%‰‱†‡•‣′`´¨^¯¸°©®←→↑↓↔+±÷×<=>¬|¦~−⁄'
const CURRENCIES = '¤¢$£¥₩₪₫€₭₮₱₴₹₺₽₿'
const LETTERS = '0123456789abƀɓƃcȼƈdɖɗƌeɇǝəɛfƒgǥɠɣƣhƕʻiıɨɩjȷɉkƙlƚƛmnɲƞŋoɔɵȣpƥqɋĸrɍsʃtŧƭʈuʉɯʊvʋʌwxyɏƴȝzƶȥʒƹþƿʼ'

/** The accents, in order. The last one stands for the difference between a ligature and its letters. */
const MARKS =
  '\u0332\u0313\u0314\u0301\u0300\u0306\u0302\u030c\u030a\u0342\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335\u0305\u0309\u030f' +
  '\u0310\u0311\u031b\u0323\u0324\u0325\u0326\u032d\u032e\u0330\u0331\u036f'

/** The characters that sort as others do, and that Unicode does not decompose so. @type {Record<string, string | undefined>} */
const VARIANTS = {
  æ: 'a\u036fe',
  œ: 'o\u036fe',
  ß: 's\u036fs',
  ð: 'd\u036f',
  ſ: 's\u036f',
  đ: 'd\u0335',
  ħ: 'h\u0335',
  ł: 'l\u0335',
  ø: 'o\u0338',
  ŀ: 'l\u036f',
  '‘': "'",
  '’': "'",
  '‚': "'",
  '‛': "'",
  '“': '"',
  '”': '"',
  '„': '"',
  '‟': '"',
}

/** The languages whose order is the root order. */
const ROOT_LOCALE = /^(?:und|en|de|fr(?!-ca)|it|nl|pt|ca|ga|id|ms|sw)(?:-(?!u-)\w+)*$/i

const CODE_POINTS = 0x110000
const CURRENCY = SYMBOLS.length + 1 + CODE_POINTS
const DIGIT = CURRENCY + CURRENCIES.length

/** @typedef {[letter: number, accent: number, variant: number, isUpper: number]} Weights An accent has the letter 0. */

/** Returns the first weight of a lowercase character without a decomposition. @param {string} character */
function letterOf(character) {
  for (const [list, first] of /** @type {const} */ ([
    [LETTERS, DIGIT],
    [SYMBOLS, 1],
    [CURRENCIES, CURRENCY],
  ])) {
    if (list.includes(character)) return first + list.indexOf(character)
  }
  return (
    (/[\p{L}\p{N}]/u.test(character) ? DIGIT + LETTERS.length : SYMBOLS.length + 1) +
    Number(character.codePointAt(0))
  )
}

/** Returns the weights of one character. @param {string} character @param {number} [variant] @returns {Weights[]} */
function weigh(character, variant = 0) {
  const parts = character.normalize('NFD')
  if (parts !== character) return [...parts].flatMap((part) => weigh(part, variant))
  const lower = character.toLowerCase()
  const isListed = SYMBOLS.includes(character)
  if (!isListed && /[\p{Cc}\p{Cf}\ufe00-\ufe0f]/u.test(character)) return []
  if (/\p{Mn}/u.test(character))
    return [
      [
        0,
        2 + (MARKS.includes(character) ? MARKS.indexOf(character) : Number(character.codePointAt(0))),
        0,
        0,
      ],
    ]
  const spelled = isListed ? lower : (VARIANTS[lower] ?? lower.normalize('NFKD'))
  const isUpper = Number(lower !== character)
  if (spelled === lower) return [[letterOf(lower), 1, variant, isUpper]]
  return [...spelled].flatMap((part) =>
    weigh(isUpper ? part.toUpperCase() : part, Number(character.codePointAt(0))),
  )
}

/** The weights of the Latin characters that have been compared, by their codes. @type {Weights[][]} */
const known = Array.from({ length: 0x250 })

/** @param {string} character */
const weightsOf = (character) =>
  character.charCodeAt(0) < known.length
    ? (known[character.charCodeAt(0)] ??= weigh(character))
    : weigh(character)

/** Returns the weights of a text. A number is its count of digits, and then those. @param {string} text @param {boolean} isNumeric @returns {Weights[]} */
function weightsOfText(text, isNumeric) {
  return text
    .normalize('NFD')
    .split(isNumeric ? /(\d+)/ : /(?!)/)
    .flatMap((part, nth) => {
      if (nth % 2 === 0) return [...part].flatMap(weightsOf)
      const digits = part.replace(/^0+(?=.)/, '')
      return [/** @type {Weights} */ ([DIGIT + digits.length / (digits.length + 1), 1, 0, 0])].concat(
        [...digits].flatMap(weightsOf),
      )
    })
}

/** @param {number[]} one @param {number[]} other */
function compareLists(one, other) {
  const at = one.findIndex((weight, nth) => weight !== other[nth])
  return Math.sign(at === -1 ? one.length - other.length : one[at] - (other[at] ?? -1))
}

/** Decides most comparisons by their first letters that differ, or returns 0. @param {string} one @param {string} other @param {boolean} isNumeric */
function compareQuickly(one, other, isNumeric) {
  for (let at = 0; at < one.length && at < other.length; at++) {
    const code = one.charCodeAt(at)
    const otherCode = other.charCodeAt(at)
    if (code === otherCode) continue
    const first = known[code]
    const second = known[otherCode]
    // A character must have one letter, and then at most an accent.
    if (
      !(first?.[0]?.[0] > 0 && second?.[0]?.[0] > 0) ||
      first[1]?.[0] > 0 ||
      second[1]?.[0] > 0 ||
      first.length > 2 ||
      second.length > 2
    )
      return 0
    if (isNumeric && /\d/.test(one[at] + other[at])) return 0
    if (first[0][0] !== second[0][0]) return first[0][0] < second[0][0] ? -1 : 1
  }
  return 0
}

/** @param {string} one @param {string} other @param {Intl.CollatorOptions} options */
function compare(
  one,
  other,
  { numeric = false, sensitivity = 'variant', caseFirst, ignorePunctuation = false },
) {
  if (ignorePunctuation) [one, other] = [one, other].map((text) => text.replace(/[\p{P}\s]/gu, ''))
  if (one === other) return 0
  const quick = compareQuickly(one, other, numeric)
  if (quick !== 0) return quick
  const texts = [weightsOfText(one, numeric), weightsOfText(other, numeric)]
  /** @param {(weights: Weights) => number | undefined} level */
  const by = (level) =>
    compareLists(
      .../** @type {[number[], number[]]} */ (
        texts.map((text) => text.map(level).filter((weight) => weight !== undefined))
      ),
    )
  const caseOf = (/** @type {number} */ isUpper) => (caseFirst === 'upper' ? 1 - isUpper : isUpper)
  return (
    by(([letter]) => letter || undefined) ||
    (sensitivity === 'accent' || sensitivity === 'variant' ? by(([, accent]) => accent) : 0) ||
    (sensitivity === 'case'
      ? by(([letter, , , isUpper]) => (letter === 0 ? undefined : caseOf(isUpper)))
      : 0) ||
    (sensitivity === 'variant' ? by(([, , variant, isUpper]) => caseOf(isUpper) * CODE_POINTS + variant) : 0)
  )
}

/** @param {unknown} locales */
function checkLocale(locales) {
  const locale = String([locales].flat()[0] ?? 'und')
  if (ROOT_LOCALE.test(locale)) return
  throw new RangeError(
    `localeCompare() cannot sort for the locale ${JSON.stringify(locale)}, because scripts have only the order of English. Sort in the page`,
  )
}

const NO_OPTIONS = {}

const { localeCompare } = {
  /** @this {unknown} @param {unknown} other @param {unknown} locales @param {Intl.CollatorOptions} options */
  localeCompare(other, locales = undefined, options = NO_OPTIONS) {
    if (this === undefined || this === null) throw new TypeError(`localeCompare cannot be called on ${this}`)
    if (locales !== undefined && !(typeof locales === 'string' && ROOT_LOCALE.test(locales)))
      checkLocale(locales)
    return compare(String(this), String(other), options)
  },
}

// oxlint-disable-next-line no-extend-native
Object.assign(String.prototype, { localeCompare })
