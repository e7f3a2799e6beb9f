// What JSON cannot hold, and where: for messages.

const FOREIGN = freeze({
  __proto__: null, bigint: NOT_JSON.bigint, undefined: NOT_JSON.undefined, function: NOT_JSON.function, symbol: NOT_JSON.symbol,
});
function complaint(value, root) {
  // In a view, a lone surrogate is replaced.
  const above = [], isWhole = (text) => root === 'view' || text.isWellFormed();
  const key = (name) => (matches(/^[A-Za-z_$][\w$]*$/, name) ? '.' + name : '[' + stringify(name) + ']');
  const find = (value, path) => {
    const foreign = FOREIGN[typeof value];
    if (foreign !== undefined) return [foreign, path];
    if (typeof value === 'string') return isWhole(value) ? null : [NOT_JSON.string, path];
    if (typeof value === 'number') return value - value === 0 ? null : [String(value), path];
    if (typeof value === 'boolean' || value === null) return null;
    for (let i = 0; i < above.length; i++) if (above[i] === value) return ['a cycle', path];
    if (above.length >= DEPTH_MAX) return ['values nested more than ' + DEPTH_MAX + ' deep', path];
    const prototype = getPrototypeOf(value);
    if (!isArray(value) && prototype !== ObjectPrototype && prototype !== null) {
      if (value instanceof NativeDate) return [NOT_JSON.Date, path];
      if (value instanceof Map) return [NOT_JSON.Map, path];
      if (value instanceof Set) return [NOT_JSON.Set, path];
      return [instanceName(value), path];
    }
    if (isArray(value) && prototype !== ArrayPrototype) return [instanceName(value), path];
    above[above.length] = value;
    const names = ownKeys(value);
    for (let i = 0; i < names.length; i++) {
      const name = names[i];
      if (typeof name === 'symbol') return ['a property with a symbol as its key', path];
      if (isArray(value) && name === 'length') continue;
      if (!isWhole(name)) return [NOT_JSON.key, path];
      const isIndex = isArray(value) && matches(/^(0|[1-9][0-9]*)$/, name);
      const inside = isIndex ? path + '[' + name + ']' : path + key(name);
      if (isArray(value) && !isIndex) return [NOT_JSON.namedItem, inside];
      const property = getOwnPropertyDescriptor(value, name);
      if (!('value' in property)) return [NOT_JSON.getter, inside];
      if (!property.enumerable) return ['a property that is not enumerable', inside];
      if (property.value === undefined && !isArray(value)) continue;
      const found = find(property.value, inside);
      if (found !== null) return found;
    }
    if (isArray(value)) {
      for (let i = 0; i < value.length; i++) {
        if (!(i in value)) return [NOT_JSON.hole, path + '[' + i + ']'];
      }
    }
    above.length--;
    return null;
  };
  const found = find(value, root);
  return found === null ? 'what JSON cannot hold' : found[0] + ' at ' + found[1];
}

function instanceName(value) {
  let name;
  try {
    name = value.constructor.name;
  } catch {
    name = undefined;
  }
  return typeof name === 'string' && name !== '' ? 'an instance of ' + name : 'a class instance';
}

function show(value) {
  switch (typeof value) {
    case 'string': return stringify(value);
    case 'function': return 'a function';
    case 'symbol': return 'a symbol';
    case 'bigint': return String(value) + 'n';
    case 'object':
      if (value === null) return 'null';
      if (isArray(value)) return 'an array';
      if (value instanceof Error) return 'an Error';
      return 'an object';
    default: return String(value);
  }
}
