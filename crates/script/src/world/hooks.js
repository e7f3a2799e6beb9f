// Hooks: the exports through which a state asks the leader for work. `Hook` in exports.rs has the same order.

const WAKE = 0, EFFECTS = 1;
const HOOK_NAMES = keys(rules.HOOKS);
let hooks = [], hasHooks = [], hookPlaces = [];
const hookReader = { get names() { return names; }, show };
let hasRooms = false, hasEffects = false, hasTables = false;

const warn = (text) => host.log(1, text.toWellFormed(), '');

// The mistakes in the exports. Rust refuses a new script that has one, but a stored one must load.
const mistakes = [];
const refuse = (text) => void (mistakes[mistakes.length] = text.toWellFormed());

// A script for an earlier release may export this name for something else, so a wrong form is only a warning.
function adoptRooms({ rooms = false }, allowsRooms) {
  hasRooms = rooms === true && allowsRooms;
  if (rooms === false || hasRooms) return;
  warn('"rooms" is ignored: ' + (rooms === true ? 'the data come from a release without rooms; start a new cluster to use them' : 'it is not `true`' + (typeof rooms === 'object' ? '. Kinds of room have no "methods" and "reduce" beside them' : '')));
}

function adoptHooks(parts) {
  for (let hook = 0; hook < HOOK_NAMES.length; hook++) {
    hooks[hook] = parts.hooks[HOOK_NAMES[hook]] ?? null;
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
    if (value instanceof Promise) return failed(name + ' returned a Promise; it is synchronous');
    const asked = rules.HOOKS[name](value ?? null, hookReader);
    if (asked === null) return '';
    if (hook === EFFECTS) return id === undefined ? asked : getOwnPropertyDescriptor(asked, id) === undefined ? '' : 'S';
    const text = host.text(asked, 'its result');
    return text === undefined ? failed(name + ' returned ' + complaint(asked.args ?? asked, asked.args ? 'call' : 'result')) : 'S' + text;
  } catch (error) {
    return error instanceof rules.InvalidResult ? failed(name + ' ' + error.message) : broke(name, error);
  } finally {
    host.begin(LOADING);
  }
}

// Lists an object of effects that is not part of the state, as `EffectReader::read_list` reads it.
function listEffects(all) {
  host.begin(INVARIANT);
  try {
    const ids = keys(all), items = [];
    for (let i = 0; i < ids.length; i++) {
      const effect = rules.fieldsOfEffect(all[ids[i]]);
      const text = host.text(effect, 'an effect'), id = ids[i].toWellFormed();
      items[i] = stringify([id, text ?? complaint(effect, 'effect').toWellFormed(), text !== undefined]);
    }
    return 'S[' + join(items, ',') + ']';
  } catch (error) {
    return broke('effects', error);
  } finally {
    host.begin(LOADING);
  }
}
