// States on this side: objects that show a tree (draft.rs), and are to pass for plain ones.

// What Immer finds by its symbol: so it takes a draft of ours for one of its own, and hands it to the reducer as it is.
const draftState = (draft) => ({
  // The production builds of Immer 7 to 9 have these names for `type_`, `modified_` and `base_`.
  i: isArray(draft) ? 1 : 0,
  P: true,
  get t() { return this.base_; },
  type_: isArray(draft) ? 1 : 0,
  modified_: true,
  base_: host.original(draft),
  get copy_() { return host.copy(draft) ?? host.copyList(draft); },
  scope_: { immer_: { useStrictShallowCopy_: false, shouldUseStrictIteration: () => false } },
});

// Immer freezes what it made, down to what is frozen already: see draft/immer.rs.
const Object_isFrozen = Object.isFrozen;
hide(Object, 'isFrozen', { isFrozen: (value) => host.isFrozen(value) ?? Object_isFrozen(value) }.isFrozen);
hide(Object, 'freeze', { freeze: (value) => (host.freeze(value) ? value : freeze(value)) }.freeze);

// `JSON.stringify` takes only the engine's own lists for lists. While a script calls it, one list gives one and the same, so
// that it finds cycles.
let shown;
const plainList = function toJSON() {
  if (shown === undefined) return apply(ArrayPrototype_slice, this, []);
  let list = apply(Map_get, shown, [this]);
  if (list === undefined) apply(Map_set, shown, [this, list = apply(ArrayPrototype_slice, this, [])]);
  return list;
};
const ArrayPrototype_slice = ArrayPrototype.slice;
const { get: Map_get, set: Map_set } = Map.prototype;
hide(JSON, 'stringify', { stringify(value, replacer, space) {
  if (typeof value !== 'object') return stringify(value, replacer, space);
  const before = shown;
  shown = new Map();
  try {
    return stringify(value, replacer, space);
  } finally {
    shown = before;
  }
} }.stringify);

// So does `flat`.
const flattened = (list, depth, into) => {
  for (let i = 0; i < list.length; i++) {
    if (!(i in list)) continue;
    const item = list[i];
    if (depth > 0 && isArray(item)) flattened(item, depth - 1, into);
    else into[into.length] = item;
  }
  return into;
};
hide(ArrayPrototype, 'flat', function flat(depth) {
  depth = depth === undefined ? 1 : +depth;
  return flattened(this, depth === depth ? depth : 0, []);
});
defineProperty(ArrayPrototype.flat, 'length', { value: 0 });
hide(ArrayPrototype, 'flatMap', function flatMap(callback, thisArgument) {
  if (typeof callback !== 'function') throw new TypeError('not a function');
  return flattened(apply(ArrayPrototype_map, this, [callback, thisArgument]), 1, []);
});
const ArrayPrototype_map = ArrayPrototype.map;

// Methods of lists that would go through all items one by one.
const whole = (number) => (number = Math_trunc(number), number === number ? number : 0);
const within = (number, length) => (number < 0 ? Math_max(length + number, 0) : Math_min(number, length));

function shift() {
  const first = this[0];
  if (this.length > 0) host.replace(this, 0, 1);
  return first;
}

function unshift(...items) {
  host.replace(this, 0, 0, ...items);
  return this.length;
}

function splice(start, count, ...items) {
  const { length } = this;
  const at = within(whole(start), length);
  const removed = arguments.length === 0 ? 0 : arguments.length === 1 ? length - at : Math_min(Math_max(whole(count), 0), length - at);
  const gone = [];
  for (let i = 0; i < removed; i++) gone[i] = this[at + i];
  host.replace(this, at, removed, ...items);
  return gone;
}

function slice(start, end) {
  const { length } = this;
  const from = within(whole(start), length), to = end === undefined ? length : within(whole(end), length);
  return host.slice(this, from, Math_max(from, to));
}

function concat(...parts) {
  const all = host.copyList(this);
  for (let i = 0; i < parts.length; i++) {
    const part = parts[i];
    const isSpread = typeof part === 'object' && part !== null ? part[Symbol_isConcatSpreadable] : false;
    if (isSpread ?? isArray(part)) appendTo(all, part);
    else all[all.length] = part;
  }
  return all;
}

function appendTo(list, items) {
  if (!host.append(list, items)) {
    for (let i = 0, { length } = items; i < length; i++) list[list.length] = items[i];
  }
}
const { trunc: Math_trunc, max: Math_max, min: Math_min } = Math;
const { isConcatSpreadable: Symbol_isConcatSpreadable } = Symbol;

// For who wants to know which line of the script runs.
const whereAmI = () => String(new Error().stack);
