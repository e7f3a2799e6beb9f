// JSON values: what is known of them, and freezing them.

// Whether there may be getters, or properties that do not show: Rust is told, and looks at every property closely then.
const look = {
  isClose: false,
  get closely() { return look.isClose; },
  set closely(isClose) {
    look.isClose = isClose;
    if (isClose) host.lookClosely();
  },
};
const kept = [];
// Holds an object for the sake of its shape: see read.rs.
const keep = (object) => { kept[kept.length] = object; };

// A program's text is searched for getters (accessors.rs); these make them, too.
for (const [owner, name] of [
  [Object, 'defineProperty'], [Object, 'defineProperties'], [Object, 'create'], [Reflect, 'defineProperty'],
  [ObjectPrototype, '__defineGetter__'], [ObjectPrototype, '__defineSetter__'],
]) {
  const native = owner[name];
  const defining = { [name](...parts) {
    if (name !== 'create' || parts[1] !== undefined) look.closely = true;
    return apply(native, this, parts);
  } }[name];
  defineProperty(defining, 'length', { value: native.length });
  hide(owner, name, defining);
}

// Freezes what is known to be JSON: what a script keeps in a variable must not be a place to hide state in.
const sealed = own(new WeakSet(), WeakSet.prototype, 'has', 'add');
function seal(value) {
  if (typeof value !== 'object' || value === null || sealed.has(value)) return value;
  sealed.add(value);
  const items = isArray(value) ? value : values(value);
  for (let i = 0; i < items.length; i++) seal(items[i]);
  return freeze(value);
}

// An action that Rust does not read by itself.
const sealText = (text) => seal(parse(text));

// The objects that were stored in a state and have outlived their call: see draft/stored.rs.
const fingerprints = own(new WeakMap(), WeakMap.prototype, 'get', 'set');
const fingerprintOf = (object) => fingerprints.get(object);
const setFingerprint = (pair) => fingerprints.set(pair[0], pair[1]);
