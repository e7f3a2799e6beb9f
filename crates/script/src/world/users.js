// Users: the views and internal methods that a script exports.

let viewFunctions = [], viewNames = [], viewPlaces = [], viewLengths = [], viewSubjects = [];
let viewCount = 0, signalCount = 0;
let disguiser = null, revealing = [];

let hasViews = false, isViewing = false;

// Whether the running view has read `caller` or `claims`.
let wasUserRead = false;

function copyContext() {
  const { state, time, elapsed, origin, index, caller, claims, room } = methodContext;
  return { state, time, elapsed, origin, index, caller, claims, room, random, uuid, reject, read, also, find, count };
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
  // Signals, selects and the audience run like views, and follow them in the same lists.
  const add = (name, read, subject) => {
    const at = viewNames.length;
    viewFunctions[at] = read;
    viewNames[at] = name;
    viewPlaces[at] = place(read);
    viewLengths[at] = lengthOf(read);
    viewSubjects[at] = subject;
  };
  for (const name of keys(views)) add(name, views[name], 'the view ' + name);
  for (const name of keys(parts.signals)) add(name, parts.signals[name], 'the signal ' + name);
  for (const name of keys(parts.selects)) add(name, parts.selects[name], 'the select ' + name);
  if (parts.audience !== undefined) add('', parts.audience, 'the audience');
  viewCount = keys(views).length;
  signalCount = keys(parts.signals).length;
  disguiser = parts.disguise ?? null;
  revealing = parts.revealing;
}

// Whether the running select has read its room, although the request has named none. The select fails even if it catches the error.
let wasMissingRoomRead = false;
function requireRoom() {
  wasMissingRoomRead = true;
  throw new TypeError(MESSAGES.noRoom());
}

// Calls a view. `argumentsText` is undefined if there are no arguments, and `state` if a select has no room. Rust serializes the value.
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
    read,
  };
  if (state === undefined) {
    defineProperty(context, 'state', { get: requireRoom });
    defineProperty(context, 'room', { get: requireRoom });
  }
  const view = viewFunctions[nth];
  wasUserRead = false;
  wasMissingRoomRead = false;
  isViewing = true;
  refusals.length = 0;
  const value = argumentsText === undefined ? view(freeze(context)) : view(freeze(context), ...sealText(argumentsText));
  if (wasMissingRoomRead) requireRoom();
  if (refusals.length > 0) throw refusals[0];
  return value ?? null;
}

// The outcomes of a view that returned a value that is not JSON, and of one that threw.
const viewReturned = (nth, value) => (value instanceof Error ? returnedError(viewSubjects[nth], value) : failed(
  viewSubjects[nth] + ' ' + (value instanceof Promise ? MESSAGES.asyncView() : 'returned ' + complaint(value, 'view')),
));
const viewIsEndless = (nth, bytesMax) => failed(viewSubjects[nth] + ' ' + MESSAGES.endlessReturn(bytesMax), undefined, 'limit');
const viewThrew = (nth, error) => (wasMissingRoomRead
  ? failed(viewSubjects[nth] + ' ' + MESSAGES.needsRoom(), undefined, 'room_required')
  : threw(viewSubjects[nth], error));

// Returns S and the JSON of the disguised state, or a failure. `disguise` gets a copy that it may change.
function runDisguise(stateText, caller, claimsText, room) {
  isViewing = false;
  host.begin(METHOD);
  try {
    const copy = JSON.parse(stateText);
    const state = disguiser(copy, caller, random, sealText(claimsText), { room: room ?? null, read }) ?? copy;
    const text = host.text(state);
    return text === undefined ? failed('disguise returned ' + complaint(state, 'state')) : 'S' + text;
  } catch (error) {
    return broke('disguise', error);
  } finally {
    host.begin(LOADING);
  }
}
