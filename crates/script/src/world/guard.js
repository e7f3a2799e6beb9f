// The guard of a kind: its export `beforeMutation`, which guard.rs calls.

// Whether the script's rules know that export, and the guard of the selected kind, or null.
let allowsGuard = false, guard = null;

// A guard that never runs admits every call, so each export that may be meant as one is a mistake.
const GUARD_NAMES = ['beforeMutation', 'beforeMutations', 'beforemutation', 'beforeMutate'];

// Refuses a guard among exports that are not those of a container.
function refuseGuardIn(exports, where, advice) {
  for (let i = 0; i < GUARD_NAMES.length; i++) {
    if (exports?.[GUARD_NAMES[i]] !== undefined) refuse('"' + GUARD_NAMES[i] + '" ' + where + ' would guard nothing: ' + advice);
  }
}

// The same for the exports of a module whose container is its default export.
function refuseGuardBeside(exports, container) {
  if (exports === container || container.beforeMutation !== undefined) return;
  refuseGuardIn(exports, 'beside the default export', 'move it into that object');
}

function adoptGuard(source) {
  guard = null;
  for (const table of ['mutations', 'internalMutations', 'methods', 'internal']) {
    refuseGuardIn(source[table], 'in "' + table + '"', 'export it as "beforeMutation" beside "' + table + '"');
  }
  const given = source.beforeMutation;
  if (given === undefined) {
    refuseGuardIn(source, 'is misspelled, and', 'did you mean "beforeMutation"? Rename it if it is only a helper');
  } else if (!allowsGuard) {
    warn('"beforeMutation" is ignored: the data come from a release without it; run `conflux upgrade` to use it');
  } else if (typeof given !== 'function') {
    refuse('"beforeMutation" is ' + show(given) + ', but must be one function, which gets the name of each mutation');
  } else if (plain) {
    refuse('"beforeMutation" would never run: the methods get no context. Write an ES module, or rename it if it is only a helper');
  } else {
    guard = given;
  }
}

// The functions of a mutation's context that would change something.
const unavailable = {};
for (const name of ['also', 'schedule', 'cancel', 'run', 'each']) {
  unavailable[name] = freeze(() => {
    const error = new TypeError(name + ' ' + MESSAGES.changeInGuard());
    refuseCall(error);
    throw error;
  });
}

// Calls the guard. Returns a failure, or undefined if it admits the call. Rust has filled the methods' context.
function runGuard(state, name, args) {
  const { time, elapsed, caller, claims, room } = methodContext;
  const { also, schedule, cancel, run, each } = unavailable;
  const context = { state, time, elapsed, caller, claims, room, reject, read, find, count, also, schedule, cancel, run, each };
  const call = guard, returned = call(freeze(context), name, args);
  if (refusals.length > 0) throw refusals[0];
  if (returned === undefined) return undefined;
  return failed('beforeMutation ' + (returned instanceof Promise ? MESSAGES.asyncGuard() : MESSAGES.guardReturned(show(returned))));
}
