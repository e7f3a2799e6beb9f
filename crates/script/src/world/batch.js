// Batches: what Rust, which goes through them (batch.rs), leaves to this side.

let methods = [], names = [], places = [], lengths = [];
let reducer = null, invariant = null, invariantOfAll = null, sampler = null, migrator = null;
let publicCount = 0; // the internal methods follow the public ones in `names`
let plain = false; // the 2016 form: methods get their arguments only

// How long the JSON of an action or a rejection may be.
const lengthMax = host.lengthMax;

// One context for all methods and one for all reducers, filled anew for each call: making one costs more than a
// small method does.
const lend = (context, functions) => {
  for (const name of keys(functions)) defineProperty(context, name, { value: functions[name], enumerable: true });
  return Object.seal(context);
};
const methodContext = lend({ state: undefined, time: 0, elapsed: 0, origin: '', index: 0, caller: null, claims: null, room: null }, { random, uuid, reject, read, also, find, count });
const reducerContext = lend({ index: 0, time: 0, elapsed: 0, origin: '' }, { random, uuid });

// Frozen, as all that is lent to methods: what they could set on it would be state outside the state.
const plainThis = freeze({
  getProvisionalState: () => methodContext.state,
  getState() {
    throw new TypeError('a method cannot know the committed state; this.getProvisionalState() is what it is judged on');
  },
});
for (const lent of [plainThis.getProvisionalState, plainThis.getState, random, uuid, reject, read, also, find, count]) {
  if (lent.prototype !== undefined) freeze(lent.prototype);
  freeze(lent);
}

const place = (fn) => {
  try {
    const { fileName, lineNumber } = fn;
    return typeof fileName === 'string' && lineNumber > 0 ? fileName + ':' + lineNumber : undefined;
  } catch {
    return undefined;
  }
};

// The outcome of a method that returned what JSON cannot hold.
function returned(name, action) {
  if (action instanceof Error) return returnedError(name, action);
  if (action instanceof Promise) {
    return failed(name + ' ' + MESSAGES.asyncMethod());
  }
  return failed(name + ' returned ' + complaint(action, 'action'));
}

// The outcome of a method that threw.
function threw(name, error) {
  if (isOutOfMemory(error)) throw error;
  const reason = refusals.length > 0 ? refusals[0] : error;
  refusals.length = 0;
  return outcomeOfThrown(name, reason);
}

// Calls the reducer.
function reduce(state, action, index, origin) {
  reducerContext.index = index;
  reducerContext.time = time;
  reducerContext.elapsed = elapsed;
  reducerContext.origin = origin;
  return reducer(state, action, reducerContext);
}

// The failures of `reduce` and `migrate`: one that threw, one whose state JSON cannot hold, and one that left two states.
function broke(name, error) {
  if (isOutOfMemory(error)) throw error;
  return failed(name + ': ' + thrownText(error), placeOf(error));
}
function unsettled(name, state) {
  const isReducer = name === 'reduce';
  const what = state === undefined ? (isReducer ? NOT_JSON.nothing : 'undefined: return the state')
    : state instanceof Promise ? 'a Promise; ' + (isReducer ? 'a reducer' : 'it') + ' is synchronous'
      : complaint(state, 'state');
  return failed(name + ' returned ' + what);
}
const changeIsLost = (name) => failed(
  name + ' changed the state in place and returned another value: change it and return nothing, or return a new value and change '
  + 'nothing',
);

// Asks the invariant: '' where it holds; else what it says.
function holds(state, ask = invariant) {
  host.begin(INVARIANT);
  try {
    const said = ask(state);
    if (said === undefined || said === null || said === true) return '';
    if (said === false) return 'it is false';
    if (typeof said === 'string') return said;
    if (said instanceof Error) return messageOf(said);
    if (said instanceof Promise) return 'it returned a Promise; an invariant is synchronous';
    return 'it returned ' + show(said) + ', which is neither true, false, a text nor an Error';
  } catch (error) {
    return error instanceof Error && !isBug(error) ? messageOf(error) : thrownText(error);
  } finally {
    host.begin(LOADING);
  }
}

const holdsForAll = (rooms) => holds(rooms, invariantOfAll);

// An empty text would say that it holds.
const messageOf = (error) => String(error.message) || MESSAGES.emptyViolation();

// A call that the script makes up: S and the JSON of its name and arguments; '' where there is none this time; or a
// failure.
function invent(state, room, caller, claimsText) {
  host.begin(METHOD);
  // It is no batch's: no clock has come so far.
  clock(0, 0);
  let call;
  try {
    const claims = claimsText === undefined ? null : sealText(claimsText);
    call = sampler(freeze({ state, room: room ?? null, caller: caller ?? null, claims, random, read }));
    if (call === null || call === undefined) return '';
    if (!isArray(call) || typeof call[0] !== 'string') {
      const what = call instanceof Promise ? 'a Promise'
        : isArray(call) && call.length > 0 ? 'an array that begins with ' + show(call[0]) : show(call);
      return failed('sample returned ' + what + '; it returns [name, ...arguments], or null for nothing this time');
    }
    if (!apply(ArrayPrototype_includes, names, [call[0]])) {
      return failed(
        'sample returned a call of ' + show(call[0]) + ', which does not exist; choose one of ' + join(names, ', '),
      );
    }
    const text = host.text(call, 'the call');
    return text === undefined ? failed('sample returned ' + complaint(call, 'call')) : 'S' + text;
  } catch (error) {
    if (isOutOfMemory(error)) throw error;
    return failed('sample: ' + thrownText(error), placeOf(error));
  } finally {
    host.begin(LOADING);
  }
}
const ArrayPrototype_includes = ArrayPrototype.includes;
