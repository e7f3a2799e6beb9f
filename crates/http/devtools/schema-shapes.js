// Converts the JSON Schemas of a checked call's arguments to the shapes of a contract, from which the form is built.
// The shapes may admit more than the schemas, because the call checks its arguments itself.

/** @typedef {any[]} Shape a value may have any of these forms, which `browser/offline/shapes.js` describes */
/** @typedef {{schema: any, optional: boolean}} DescribedArgument */

/** A schema may refer to itself, so the conversion of an argument ends after this many of its parts. */
const PARTS_MAX = 500

/** @param {unknown} value */
const formOfValue = (value) => (value === null ? 'null' : typeof value === 'object' ? 'any' : { is: value })

/**
 * @param {DescribedArgument} argument
 * @returns {Shape}
 */
export function shapeOfArgument({ schema: root, optional }) {
  let partsLeft = PARTS_MAX

  /**
   * @param {any} schema
   * @param {string[]} references those that lead to the schema
   * @returns {Shape}
   */
  function shapeOf(schema, references) {
    partsLeft -= 1
    const { $ref, anyOf, oneOf, type } = schema ?? {}
    if (partsLeft < 0 || references.includes($ref)) return ['any']
    if (typeof $ref === 'string')
      return shapeOf(root.$defs?.[$ref.slice('#/$defs/'.length)], [...references, $ref])
    if (schema?.const !== undefined) return [formOfValue(schema.const)]
    if (schema?.enum?.length > 0) return schema.enum.map(formOfValue)
    const alternatives = anyOf ?? oneOf ?? []
    if (alternatives.length > 0)
      return alternatives.flatMap((/** @type {any} */ one) => shapeOf(one, references))
    return [type].flat().map((name) => formOf(name, schema, references))
  }

  /**
   * @param {string | undefined} type
   * @param {any} schema
   * @param {string[]} references
   */
  function formOf(type, schema, references) {
    if (type === 'string' || type === 'boolean' || type === 'null') return type
    if (type === 'number' || type === 'integer') return 'number'
    if (type === 'array') return { items: [], rest: ['any'] }
    if (type !== 'object') return 'any'
    const { properties = {}, required = [] } = schema
    const fields = Object.entries(properties).map(([name, field]) => [
      name,
      [...(required.includes(name) ? [] : ['absent']), ...shapeOf(field, references)],
    ])
    const isRecord = fields.length === 0 || Object.keys(schema.additionalProperties ?? {}).length > 0
    return { fields: Object.fromEntries(fields), ...(isRecord && { rest: ['any'] }) }
  }

  return [...(optional ? ['absent'] : []), ...shapeOf(root, [])]
}
