// `conflux/checked`: checks the arguments of a method, view or signal by any Standard Schema. It is bundled with the container.

/** @typedef {import('../types/checked.js').Schema} Schema */
/** @typedef {import('../types/checked.js').Issue} Issue */

/** A rejection is stored and sent, and its caller chooses the keys and values that it quotes. */
const ISSUES_MAX = 10
const PATH_MAX = 16
const TEXT_MAX = 200

/** Only a page that does not fit the container sends a surplus argument. */
const SURPLUS = 'The request has more values than expected. Reload the page, and try again.'

/** @param {unknown} text */
const shortened = (text) =>
  String(text)
    .slice(0, TEXT_MAX)
    .replace(/\p{Cs}/gu, '\ufffd')

/** @param {number} position @param {import('../types/checked.js').SchemaIssue} issue @returns {Issue} */
function issueOf(position, { path = [], message }) {
  const keys = Array.from(path, (part) =>
    typeof part === 'object' && part !== null ? part.key : part,
  ).slice(0, PATH_MAX)
  return {
    path: [position, ...keys.map((key) => (Number.isFinite(key) ? Number(key) : shortened(key)))],
    message: shortened(message),
  }
}

/** Puts the name of the innermost field in front of a message. A position means nothing to a user. @param {Issue} issue */
function described({ path, message }) {
  const field = path.findLast((key) => typeof key === 'string')
  return field ? `${field}: ${message}` : message
}

/**
 * Describes an argument by Standard JSON Schema. The empty JSON Schema admits any value.
 *
 * @param {any} schema
 */
function argumentOf({ '~standard': standard }) {
  try {
    // JSON Schema cannot say that a whole value may be omitted.
    const optional = !standard.validate(undefined).issues
    return { schema: standard.jsonSchema.input({ target: 'draft-2020-12' }), optional }
  } catch {
    // The library has no converter, or the converter has refused a type such as a date.
    return { schema: {}, optional: true }
  }
}

/** @param {readonly Schema[]} schemas @param {(context: any, ...args: any[]) => unknown} run */
export function checked(schemas, run) {
  if (!Array.isArray(schemas))
    throw new TypeError(
      'checked takes an array with a schema for each argument, as in checked([v.string()], fn)',
    )
  const wrong = schemas.findIndex((schema) => typeof schema?.['~standard']?.validate !== 'function')
  if (wrong !== -1)
    throw new TypeError(
      `the schema of argument ${wrong + 1} is not a Standard Schema: use a current release of valibot, zod or arktype`,
    )
  if (typeof run !== 'function')
    throw new TypeError(`checked takes a function after its schemas, not ${typeof run}`)

  /** @this {unknown} @param {{ reject: (message: string, data: any) => never }} context @param {unknown[]} args */
  function wrapper(context, ...args) {
    if (typeof context?.reject !== 'function')
      throw new TypeError(
        'a checked function needs the context as its first argument: use an ES module with an initialState',
      )
    /** @type {Issue[]} */
    const issues = args.length > schemas.length ? [{ path: [schemas.length], message: SURPLUS }] : []
    const values = []
    for (let position = 0; position < schemas.length && issues.length < ISSUES_MAX; position++) {
      /** @type {any} */
      const result = schemas[position]['~standard'].validate(args[position])
      if (typeof result.then === 'function') {
        result.then(undefined, () => {})
        throw new TypeError(
          `the schema of argument ${position + 1} is asynchronous, and a container is not: check that part in a route`,
        )
      }
      if (!result.issues) values.push(result.value)
      else
        for (let nth = 0; nth < result.issues.length && issues.length < ISSUES_MAX; nth++)
          issues.push(issueOf(position, result.issues[nth]))
    }
    if (values.length < schemas.length || issues.length > 0)
      return context.reject(issues.length > 0 ? described(issues[0]) : 'A value is not valid.', {
        issues,
      })
    return run.call(this, context, ...values)
  }

  /** A node calls this for the form of the devtools. */
  const argumentSchemas = () =>
    schemas.some((schema) => 'jsonSchema' in schema['~standard'])
      ? JSON.stringify(schemas.map(argumentOf))
      : undefined

  // A script reports the place of a function, and a node inside Node identifies its code by the text.
  const { name, fileName, lineNumber } = /** @type {any} */ (run)
  const own = { name, fileName, lineNumber, length: 1 + schemas.length, toString: () => `checked(${run})` }
  for (const [key, value] of Object.entries({ ...own, argumentSchemas }))
    Object.defineProperty(wrapper, key, { value, configurable: true })
  return wrapper
}

/** Returns a function that returns its tables unchanged. Only its type checks them. */
export function checkedTables() {
  return (/** @type {object} */ tables) => tables
}
