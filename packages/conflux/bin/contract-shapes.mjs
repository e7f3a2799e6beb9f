// Converts TypeScript's types to the shapes of a contract.

/** @typedef {import('../browser/offline/shapes.js').Shape} Shape */
/** @typedef {import('../browser/offline/shapes.js').Form} Form */
/** @typedef {typeof import('typescript/sync')} TypeScript */
/** @typedef {import('typescript/sync').Type} Type */

/** The parts of an object count as unknown below this depth. A generic type can nest for ever without repeating itself. */
const DEPTH_MAX = 20

/** The arguments or the result of one function count as unknown beyond this many parts. A type can have one part many times. */
const PARTS_MAX = 20_000

/** The names of the properties that no JSON has: TypeScript's names for symbols, and the usual names for brands. */
const PHANTOM = /^__(?:@|brand|opaque)/i

/** @type {Shape} */
export const ANY = ['any']

/** Returns a shape without repeats, in an order that does not depend on the source. @param {Shape} forms @returns {Shape} */
function union(forms) {
  if (forms.includes('any')) return ANY
  const byText = new Map(forms.map((form) => [JSON.stringify(form), form]))
  // TypeScript splits `boolean` within a union.
  if (byText.has('{"is":true}') && byText.has('{"is":false}')) {
    byText.delete('{"is":true}')
    byText.delete('{"is":false}')
    byText.set('"boolean"', 'boolean')
  }
  return [...byText.keys()].toSorted().map((text) => /** @type {Form} */ (byText.get(text)))
}

export class ShapeReader {
  #typescript
  #checker
  /** The ids of the types that are being read, from the outermost. @type {number[]} */
  #open = []
  #parts = 0

  /** @param {TypeScript} typescript @param {import('typescript/sync').Checker} checker */
  constructor(typescript, checker) {
    this.#typescript = typescript
    this.#checker = checker
  }

  /** Returns the properties of a type, sorted by name. @param {Type} type */
  propertiesOf(type) {
    const properties = this.#checker.getPropertiesOfType(type).map((symbol) => ({
      name: symbol.name,
      type: /** @type {Type} */ (this.#checker.getTypeOfSymbol(symbol)),
      isOptional: (symbol.flags & this.#typescript.SymbolFlags.Optional) !== 0,
    }))
    const named = properties.filter(({ name }) => !PHANTOM.test(name))
    return named.toSorted((one, other) => (one.name < other.name ? -1 : 1))
  }

  /** Returns whether a type may have properties that it does not list. @param {Type} type */
  isOpen(type) {
    return this.#has(type, 'Any') || this.#checker.getIndexInfosOfType(type).length > 0
  }

  /** Returns the shape of a state, or of the arguments or the result of a function. @param {Type} type */
  read(type) {
    this.#parts = 0
    const shape = this.#shapeOf(type)
    return this.#parts > PARTS_MAX ? ANY : shape
  }

  /** @param {Type} type @param {(keyof TypeScript['TypeFlags'])[]} flags */
  #has(type, ...flags) {
    return flags.some((flag) => (type.flags & Number(this.#typescript.TypeFlags[flag])) !== 0)
  }

  /** @param {Type} type @returns {Shape} */
  #shapeOf(type) {
    this.#parts += 1
    if (this.#has(type, 'Never')) return []
    if (this.#has(type, 'Undefined', 'Void')) return ['absent']
    if (this.#has(type, 'Null')) return ['null']
    if (type.isUnionType()) return union(type.getTypes().flatMap((member) => this.#shapeOf(member)))
    if (this.#has(type, 'StringLiteral', 'NumberLiteral', 'BooleanLiteral'))
      return [{ is: /** @type {any} */ (type).value }]
    if (this.#has(type, 'TemplateLiteral')) return [{ pattern: this.#patternOf(type) }]
    if (this.#has(type, 'StringLike')) return ['string']
    if (this.#has(type, 'NumberLike')) return ['number']
    if (type.isIntersectionType()) {
      // The other members of such an intersection are brands, which no value has.
      const branded = type.getTypes().find((member) => this.#isScalarOrTuple(member))
      if (branded !== undefined) return this.#shapeOf(branded)
    } else if (!this.#has(type, 'Object')) return ANY

    const isEndless = this.#open.includes(type.id) || this.#open.length >= DEPTH_MAX
    if (this.#parts > PARTS_MAX) return ANY
    if (isEndless)
      return [this.#checker.isArrayLikeType(type) ? { items: [], rest: ANY } : { fields: {}, rest: ANY }]
    this.#open.push(type.id)
    const form = this.#formOfObject(type)
    this.#open.pop()
    return [form]
  }

  /** Returns a text such as `item-${number}`. @param {any} type that of a template literal */
  #patternOf(type) {
    const holes = type
      .getTypes()
      .map((/** @type {Type} */ hole) => (this.#has(hole, 'NumberLike') ? '${number}' : '${string}'))
    return String.raw({ raw: type.texts }, ...holes)
  }

  /** @param {Type} type */
  #isScalarOrTuple(type) {
    return this.#checker.isTupleType(type) || this.#has(type, 'StringLike', 'NumberLike', 'BooleanLike')
  }

  /** @param {any} type @returns {Form} */
  #formOfObject(type) {
    const checker = this.#checker
    if (checker.isTupleType(type)) return this.#formOfTuple(type)
    const indexes = checker.getIndexInfosOfType(type)
    // This also finds the interfaces that extend an array, and the intersections with one.
    const ofItems = indexes.find(({ keyType }) => this.#has(keyType, 'Number'))
    if (ofItems !== undefined && checker.isArrayLikeType(type)) {
      const rest = this.#shapeOf(ofItems.valueType)
      // TypeScript infers `never[]` from an empty list in an initial state.
      return { items: [], rest: rest.length === 0 ? ANY : rest }
    }

    const properties = this.propertiesOf(type)
    // The type `{}` admits every value, and the JSON of a value with `toJSON` has nothing to do with its properties.
    const isEmpty = properties.length + indexes.length === 0
    if (isEmpty || properties.some(({ name }) => name === 'toJSON')) return 'any'
    const fields = Object.fromEntries(
      properties.map((property) => [property.name, this.#shapeOfPart(property.type, property.isOptional)]),
    )
    const rest = union(indexes.flatMap(({ valueType }) => this.#shapeOf(valueType)))
    return rest.length === 0 ? { fields } : { fields, rest }
  }

  /** @param {import('typescript/sync').TupleTypeReference} type @returns {Form} */
  #formOfTuple(type) {
    const { Optional, Variable } = this.#typescript.ElementFlags
    const { elementFlags } = type.getTarget()
    const shapes = this.#checker
      .getTypeArguments(type)
      .slice(0, elementFlags.length)
      .map((item, nth) => this.#shapeOfPart(item, (elementFlags[nth] & Optional) !== 0))
    const restAt = elementFlags.findIndex((flags) => (flags & Variable) !== 0)
    if (restAt === -1) return { items: shapes }
    // The items after a rest have no fixed position.
    return { items: shapes.slice(0, restAt), rest: restAt === shapes.length - 1 ? shapes[restAt] : ANY }
  }

  /** @param {Type} type @param {boolean} isOptional */
  #shapeOfPart(type, isOptional) {
    const shape = this.#shapeOf(type)
    return isOptional ? union([...shape, 'absent']) : shape
  }
}
