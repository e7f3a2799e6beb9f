// Hooks: the exports through which a state asks the leader for work. `Hook` in exports.rs has the same order.

const WAKE = 0, EFFECTS = 1, PRESENT = 2, ENDED = 3;
const HOOK_NAMES = ['wake', 'effects', 'present', 'ended'];
const hooks = [null, null, null, null], hasHooks = [], hookPlaces = [];
const hookReaders = [readWake, readEffects, readPresent, readEnded];
let hasRooms = false, hasEffects = false;

// How long a cluster can serve, in milliseconds: what Rust counts in 64 bits of nanoseconds.
const ELAPSED_MAX = 1.8e13;

const isTime = (value) => typeof value === 'number' && value > -Infinity && value <= ELAPSED_MAX;
const isInternal = (name) => apply(ArrayPrototype_includes, names, [name, publicCount]);

// A script for an earlier release may export these names for something else, so a wrong form is only a warning.
function warnOfIgnored(name, why) {
  host.log(1, 'the export `' + name + '` is ignored: ' + why, '');
}

function adoptRooms({ rooms = false }, allowsRooms) {
  hasRooms = rooms === true && allowsRooms;
  if (rooms === false || hasRooms) return;
  warnOfIgnored('rooms', rooms === true ? 'the data come from a release without rooms; start a new cluster to use them' : 'it is not `true`');
}

// Runs after the internal methods are known.
function adoptHooks(source) {
  if (typeof source.wake === 'function') hooks[WAKE] = source.wake;
  const adoptHook = (hook, counts, needs) => {
    const name = HOOK_NAMES[hook], found = source[name];
    if (typeof found === 'function' && counts) hooks[hook] = found;
    else if (found !== undefined) warnOfIgnored(name, typeof found === 'function' ? 'it needs ' + needs : 'it is not a function');
  };
  adoptHook(EFFECTS, hasEffects, '`internal`, with the methods that record the outcomes');
  adoptHook(PRESENT, isInternal('presence'), 'the method `presence` in `internal`');
  adoptHook(ENDED, hasRooms, '`export const rooms = true`');
  for (let hook = 0; hook < hooks.length; hook++) {
    hasHooks[hook] = hooks[hook] !== null;
    hookPlaces[hook] = place(hooks[hook]);
  }
}

// Calls a hook. Returns S and JSON, '' if it asks for nothing, or a failure. With `id`, only looks for that effect.
// Without it, `effects` may also return its object.
function consult(hook, state, id) {
  const name = HOOK_NAMES[hook], call = hooks[hook];
  host.begin(INVARIANT);
  try {
    const value = call(state);
    return value instanceof Promise ? failed(name + ' returned a Promise; it is synchronous') : hookReaders[hook](value, id);
  } catch (error) {
    return broke(name, error);
  } finally {
    host.begin(LOADING);
  }
}

function readWake(wake) {
  if (wake === null || wake === undefined) return '';
  const { at, time, method, args = [] } = Object(wake);
  const isWall = at === undefined && time !== undefined, due = isWall ? time : at;
  const wrong = typeof wake !== 'object' ? show(wake)
    : !isTime(due) ? show(due) + (isWall ? ' as `time`' : ' as `at`')
      : typeof method !== 'string' ? show(method) + ' as `method`'
        : isArray(args) ? null : show(args) + ' as `args`';
  if (wrong !== null) {
    return failed('wake returned ' + wrong + '; it returns null, or { at, method, args }: milliseconds of `elapsed`, a name and a list. `time` in place of `at` names milliseconds since 1970');
  }
  if (!apply(ArrayPrototype_includes, names, [method])) {
    return failed('wake names the method ' + show(method) + ', which there is not; the methods are ' + join(names, ', '));
  }
  const text = host.text({ at: due > 0 ? due : 0, isWall, method, args: [...args] });
  return text === undefined ? failed('wake returned ' + complaint(args, 'call')) : 'S' + text;
}

const EFFECTS_FORM = '; it returns { [id]: { run, args, method, until } }';

function readEffects(all, wanted) {
  if (all === null || all === undefined) return '';
  const prototype = typeof all === 'object' ? getPrototypeOf(all) : undefined;
  if (prototype !== ObjectPrototype && prototype !== null) return failed('effects returned ' + show(all) + EFFECTS_FORM);
  if (wanted !== undefined) return getOwnPropertyDescriptor(all, wanted) === undefined ? '' : 'S';
  return all;
}

// Lists an object of effects that is not part of the state, as `EffectReader::read_list` reads it.
function listEffects(all) {
  host.begin(INVARIANT);
  try {
    const ids = keys(all), items = [];
    for (let i = 0; i < ids.length; i++) {
      const found = all[ids[i]], isObject = typeof found === 'object' && found !== null;
      const effect = isObject ? { run: found.run, args: found.args, method: found.method, until: found.until } : found;
      const text = host.text(effect), id = ids[i].toWellFormed();
      items[i] = stringify([id, text ?? complaint(effect, 'effect').toWellFormed(), text !== undefined]);
    }
    return 'S[' + join(items, ',') + ']';
  } catch (error) {
    return broke('effects', error);
  } finally {
    host.begin(LOADING);
  }
}

function readPresent(users) {
  const wrong = (what) => failed('present returned ' + what + '; it returns an array of user ids');
  if (!isArray(users)) return wrong(show(users));
  for (let i = 0; i < users.length; i++) {
    if (typeof users[i] !== 'string') return wrong('an array with ' + show(users[i]));
  }
  const text = host.text(users);
  return text === undefined ? wrong(complaint(users, 'users')) : 'S' + text;
}

// Only `true` ends a room, because its removal cannot be undone.
function readEnded(isEnded) {
  if (isEnded === true) return 'S';
  return (isEnded ?? false) === false ? '' : failed('ended returned ' + show(isEnded) + '; it returns true or false');
}
