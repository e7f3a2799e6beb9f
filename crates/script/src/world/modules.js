// CommonJS modules.

const modules = own(new Map(), Map.prototype, 'get', 'set');

function requireFrom(base) {
  return function require(specifier) {
    // A reducer may have stored this text in the state, so its wording stays.
    const where = host.turn() === REDUCER ? 'a method or reducer' : 'a function';
    if (host.turn() !== LOADING) throw new TypeError('require(' + show(specifier) + ') in ' + where + ': require at the top of the file');
    if (typeof specifier !== 'string') throw new TypeError('require takes a string, but got ' + show(specifier));
    return run(host.resolve(base, specifier));
  };
}

function run(name) {
  const known = modules.get(name);
  if (known !== undefined) return known.exports;
  const module = { exports: {}, id: name, filename: name, loaded: false };
  modules.set(name, module);
  if (name.endsWith('.json')) {
    module.exports = host.json(name);
  } else {
    const directory = name.includes('/') ? name.slice(0, name.lastIndexOf('/')) : '.';
    const body = host.compile(name);
    apply(body, module.exports, [module.exports, requireFrom(name), module, name, directory]);
  }
  module.loaded = true;
  return module.exports;
}

// What an ES module imports of a CommonJS file: all of it as the default, and its properties by name. One that was compiled
// from an ES module has a default of its own.
function exported(name) {
  const exports = run(name);
  const isObject = (typeof exports === 'object' && exports !== null) || typeof exports === 'function';
  const names = [];
  for (const key of isObject ? keys(exports) : []) {
    if (key !== 'default' && matches(/^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u, key)) names[names.length] = key;
  }
  const value = isObject && exports.__esModule === true && 'default' in exports ? exports.default : exports;
  return { value, named: exports, names };
}
