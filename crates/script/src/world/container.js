// The container: what the script exports.

const METHOD_NAME = /^[\p{L}_$][\p{L}\p{N}_$.-]*$/u;

const problem = (message) => ({ problem: message });

// Takes what the script exports; gives what is wrong with it, or what Rust has to know.
function adopt(exports, isPlain, mayHaveAccessors, allowsRooms, mayHaveMutations, mayHaveGuard) {
  allowsMutations = mayHaveMutations;
  allowsGuard = mayHaveGuard;
  if (mayHaveAccessors) look.closely = true;
  // Nothing is exported: nothing says which form is meant.
  const isBare = isPlain && typeof exports === 'object' && exports !== null && keys(exports).length === 0;
  const how = isBare
    ? 'export const initialState = ..., export const methods = { ... } and export function reduce(state, action) { ... }; or, '
      + 'in CommonJS, module.exports = { methods, reduce }'
    : isPlain ? 'module.exports = { methods, reduce }' : 'export const methods = { ... }';
  if ((typeof exports !== 'object' && typeof exports !== 'function') || exports === null) {
    return problem('module.exports is ' + show(exports) + '; write ' + how);
  }
  let source = exports;
  // A bundler gives a CommonJS default export this form.
  if (source.reduce === undefined && source.methods === undefined && !rules.hasMutations(source) && typeof source.default === 'object' && source.default !== null) {
    // Beside a default export with methods, `rooms` is the application's own name.
    if (!rules.hasKinds(source) || source.default.methods !== undefined || rules.hasMutations(source.default)) source = source.default;
  }
  refuseGuardBeside(exports, source);
  if (typeof source.invariantOfAll === 'function') invariantOfAll = source.invariantOfAll;
  if (allowsRooms && rules.hasKinds(source)) return adoptKinds(source);
  const described = adoptContainer(source, { isPlain, isMarked: exports.__esModule === true, how, allowsRooms });
  if (described.problem !== undefined) return described;
  if (invariantOfAll !== null && !hasRooms) refuse(MESSAGES.invariantNeedsRooms());
  endLoading();
  const initial = initialState(source);
  return initial.problem === undefined ? { kinds: [{ ...described, initial: initial.state }], hasRooms, hasInvariantOfAll: invariantOfAll !== null } : initial;
}

function endLoading() {
  // Rust knows nothing of what all values inherit, such as `toJSON`.
  if (ownKeys(ObjectPrototype).length !== inherited || 'toJSON' in ArrayPrototype) look.closely = true;
  freezeRealm();
}

const isVersion = (version) => typeof version === 'number' && version === version >>> 0 && version > 0;
const versionProblem = (version) => problem('"version" is ' + show(version) + ', but must be a whole number from 1 on: migrate is told the one before');

// Takes the functions of the script, or of one kind of room if `file` is null.
function adoptContainer(source, file) {
  const { isPlain = false, isMarked = false, how = 'export const methods = { ... }' } = file ?? {};
  const written = rules.writesOf(source, allowsMutations, warn);
  if (written.problem !== undefined) return written;
  const { mutations, internalMutations } = written;
  publicMutationNames = keys(mutations);
  mutationNames = [...publicMutationNames, ...keys(internalMutations)];
  const hasMutations = mutationNames.length > 0;
  const table = source.methods === undefined && hasMutations ? {} : source.methods;
  if (table === undefined && source.initialState !== undefined && source.reduce === undefined) {
    return problem('there is no "mutations"; ' + (file === null ? 'add mutations: { ... }' : 'write export const mutations = { ... }'));
  }
  if (table === undefined && file === null && source.reduce === undefined) return problem('it has no "initialState" and no "mutations"');
  if (table === undefined) return problem('there is no "methods"; write ' + how + ', or export "mutations"');
  if (typeof table !== 'object' || table === null || isArray(table)) {
    return problem('"methods" is ' + show(table) + ', but must be an object of functions');
  }
  hasViews = rules.isTableOfFunctions(source.views) && keys(source.views).length > 0 || rules.declares(source, 'selects');
  hasEffects = typeof source.effects === 'function' && rules.isTableOfFunctions(source.internal);
  hasTables = rules.declares(source, 'tables');
  if (file !== null) adoptRooms(source, file.allowsRooms);
  plain = isPlain && !hasMutations && !wasModule(source, table, isMarked);
  const found = [...keys(table), ...keys(mutations)];
  const all = hasMutations ? { ...table, ...mutations } : table;
  const noMethods = problem('"methods" is empty: a container without methods can never change');
  if (found.length === 0 && file !== null && !hasMutations) return noMethods;
  for (let i = 0; i < found.length; i++) {
    const name = found[i];
    // In a line, `with space` would be two words, `:state` a command, `#x` a comment and `@b` a node.
    if (!matches(METHOD_NAME, name)) {
      return problem(
        'the method ' + stringify(name) + ' has a name that cannot be called everywhere: it begins with a letter, _ or $, and '
        + 'has only letters, digits, _, $, - and . in it',
      );
    }
    if (typeof all[name] !== 'function') {
      return problem('methods.' + name + ' is ' + show(all[name]) + ', but must be a function');
    }
    methods[i] = all[name];
    names[i] = name;
    places[i] = place(all[name]);
    lengths[i] = lengthOf(all[name]);
  }
  const misnamed = keys(internalMutations).find((name) => !matches(METHOD_NAME, name));
  if (misnamed !== undefined) return problem('"' + misnamed + '" in "internalMutations" is not a valid name for a mutation');
  if (source.reduce === undefined && (!hasMutations || rules.needsReducer(source))) {
    return problem('there is no "reduce"; write ' + (isPlain ? how : 'export function reduce(state, action) { ... }'));
  }
  for (const name of ['reduce', 'invariant', 'sample', 'migrate']) {
    if (source[name] !== undefined && typeof source[name] !== 'function') {
      return problem('"' + name + '" is ' + show(source[name]) + ', but must be a function');
    }
  }
  ({ reduce: reducer = null, invariant = null, sample: sampler = null, migrate: migrator = null } = source);
  publicCount = names.length;
  const parts = rules.partsOf(source, written, {
    whyNoContext: plain ? 'its methods get no context' : undefined, hasRooms, isMethodName: (name) => matches(METHOD_NAME, name), warn, refuse,
  });
  adoptUsers(parts);
  adoptHooks(parts);
  adoptGuard(source);
  if (names.length === 0) return noMethods;
  let version = 1;
  // Only in a kind, or beside `migrate`: otherwise the name is the script's own.
  const hasVersion = migrator !== null || file === null;
  if (hasVersion && !isVersion(version = source.version ?? 1)) return versionProblem(version);
  return {
    names, places, lengths, version, reducerPlace: place(reducer), hasReducer: reducer !== null,
    isMutation: names.map((name) => mutationNames.includes(name)),
    ignoredVersion: !hasVersion && typeof source.version === 'number' && source.version !== 1 ? (source.version > 0 ? source.version >>> 0 : 0) : undefined,
    publicCount, viewNames, viewCount, signalCount, viewPlaces, viewLengths, revealing, disguiser: disguiser !== null, declared: parts.declared,
    migrator: migrator !== null, migratorPlace: place(migrator),
    hasHooks, hookPlaces, hasGuard: guard !== null, guardPlace: place(guard),
    sampler: sampler !== null, samplerPlace: place(sampler), invariant: invariant !== null, invariantPlace: place(invariant),
  };
}

const notInitial = (state) => 'the initial state holds ' + complaint(state, 'state');

// Whether CommonJS was an ES module, whose methods get the context first. Compilers mark what they compile (`__esModule`), also where it
// has the form of 2016, and Rollup does not always. So only a method tells it, by a first argument that is the context. Where none does, they
// get their arguments only, as CommonJS always has: a script that worked must not commit something else.
function wasModule(source, table, isMarked) {
  const hasInitial = source.initialState !== undefined;
  if (!isMarked && !hasInitial) return false;
  const found = keys(table);
  let asksForState = false;
  for (let i = 0; i < found.length; i++) {
    const method = table[found[i]];
    if (typeof method !== 'function') continue;
    const text = apply(Function_toString, method, []);
    if (takesContext(text)) return true;
    if (matches(/\.\s*getProvisionalState\b/, text)) asksForState = true;
  }
  if (!asksForState) {
    host.log(
      1, 'it is CommonJS, so its methods get their arguments only, and no context first. If a compiler made it of an ES module, run that '
      + 'one, or name the first argument of a method context', '',
    );
  }
  return false;
}

const Function_toString = Function.prototype.toString;
// One that is written as `(context, ...)`, or as `({ state, reject }, ...)` with nothing in it that a context does not have. Compilers for old
// engines write the latter as `(_a, ...) { var state = _a.state, ...`. And no argument has functions, so `x.reject(...)` is the context's.
function takesContext(text) {
  const name = apply(RegExp_test, /^(?:async\s+)?([\w$]+)\s*=>/, [text]);
  const first = name === null ? apply(RegExp_test, /^(?:(?!=>)[^(])*\(\s*(?:\{([^{}()]*)\}|([\w$]+))/, [text]) : [text, undefined, name[1]];
  if (first === null) return false;
  if (first[1] !== undefined) return isOfContext(first[1]);
  if (matches(/^_*(?:context|ctx)\d*$/i, first[2])) return true;
  let used = '';
  const member = /(?<![\w$.])([\w$]+)\s*\.\s*([\w$]+)(\s*\()?/g;
  for (let found = apply(RegExp_test, member, [text]); found !== null; found = apply(RegExp_test, member, [text])) {
    if (found[1] !== first[2]) continue;
    if (found[3] !== undefined && (found[2] === 'reject' || found[2] === 'random')) return true;
    used += found[2] + ', ';
  }
  return matches(/^_(?:a|ref)\d*$/, first[2]) && isOfContext(used);
}

// Whether these names are a context's, and one of them hardly an argument's.
function isOfContext(names) {
  if (hasRooms) names = names.replace(/\b(?:room|read|also)\b/g, 'state');
  if (hasRooms && hasTables) names = names.replace(/\b(?:find|count)\b/g, 'state');
  if (hasViews || hasRooms || hasEffects) names = names.replace(/\b(?:caller|claims|uuid)\b/g, 'state');
  return matches(/(?:^|[\s,])(?:state|elapsed|random|reject)\s*(?:[:=,]|$)/, names)
    && matches(/^\s*(?:(?:state|time|elapsed|random|reject|origin|index)\s*(?:[:=][^,]*)?(?:,\s*|$))+$/, names);
}

// How many arguments a method says that it takes; the first one of an ES module's is the context.
function lengthOf(method) {
  let length;
  try {
    length = method.length;
  } catch {
    return 0;
  }
  if (typeof length !== 'number' || !(length > 0)) return 0;
  length = length > 8 ? 8 : length | 0;
  return plain || length === 0 ? length : length - 1;
}

function initialState(source) {
  if (source.initialState !== undefined) return { state: source.initialState };
  // A Redux reducer brings its initial state itself; asking it is what Redux does.
  let asked = plain ? ask(null) : {};
  if (asked.state === undefined) asked = ask({ type: '@@conflux/INIT' });
  if (asked.state !== undefined) return asked;
  if (!plain) return { problem: 'there is no "initialState"; write export const initialState = ...' };
  if (asked.problem === undefined) return { problem: 'reduce(undefined, null) gave undefined; it must give the initial state' };
  return { problem: 'reduce(undefined, { type: "@@conflux/INIT" }) threw ' + asked.problem };
}

function ask(action) {
  host.begin(REDUCER);
  try {
    return { state: reducer(undefined, action, reducerContext) };
  } catch (error) {
    if (isOutOfMemory(error)) throw error;
    return { problem: thrownText(error) };
  } finally {
    host.begin(LOADING);
  }
}
