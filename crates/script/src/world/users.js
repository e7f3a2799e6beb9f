// Users: the views and internal methods that a script exports.

let viewFunctions = [], viewNames = [], viewPlaces = [], viewLengths = [];
let disguiser = null, revealing = [];

let hasViews = false, isViewing = false;

// Whether the running view has read `caller` or `claims`.
let wasUserRead = false;

function copyContext() {
  const { state, time, elapsed, origin, index, caller, claims, room } = methodContext;
  return { state, time, elapsed, origin, index, caller, claims, room, random, uuid, reject };
}

// Adds the views, and appends the internal methods to the public ones.
function adoptUsers(parts) {
  const { views, internal } = parts;
  for (const name of keys(internal)) {
    const at = names.length;
    methods[at] = internal[name];
    names[at] = name;
    places[at] = place(internal[name]);
    lengths[at] = lengthOf(internal[name]);
  }
  for (const name of keys(views)) {
    const at = viewNames.length;
    viewFunctions[at] = views[name];
    viewNames[at] = name;
    viewPlaces[at] = place(views[name]);
    viewLengths[at] = lengthOf(views[name]);
  }
  disguiser = parts.disguise ?? null;
  revealing = parts.revealing;
}

// Calls a view. `argumentsText` is undefined if there are no arguments. Rust serializes the value.
function runView(nth, state, room, argumentsText, caller, claimsText) {
  let claims;
  // A new object for each run, because memoized selectors compare their arguments by identity.
  const context = {
    state,
    room: room ?? null,
    get caller() {
      wasUserRead = true;
      return caller;
    },
    get claims() {
      wasUserRead = true;
      return claims ??= sealText(claimsText);
    },
    reject,
  };
  const view = viewFunctions[nth];
  wasUserRead = false;
  isViewing = true;
  return (argumentsText === undefined ? view(freeze(context)) : view(freeze(context), ...sealText(argumentsText))) ?? null;
}

// The outcomes of a view that returned a value that is not JSON, and of one that threw.
const viewReturned = (nth, value) => failed(
  'the view ' + viewNames[nth] + ' returned ' + (value instanceof Promise ? 'a Promise; a view is synchronous' : complaint(value, 'view')),
);
const viewThrew = (nth, error) => threw('the view ' + viewNames[nth], error);

// Returns S and the JSON of the disguised state, or a failure. `disguise` gets a copy that it may change.
function runDisguise(stateText, caller, claimsText) {
  isViewing = false;
  host.begin(METHOD);
  try {
    const copy = JSON.parse(stateText);
    const state = disguiser(copy, caller, random, sealText(claimsText)) ?? copy;
    const text = host.text(state);
    return text === undefined ? failed('disguise returned ' + complaint(state, 'state')) : 'S' + text;
  } catch (error) {
    return broke('disguise', error);
  } finally {
    host.begin(LOADING);
  }
}
