// Kinds of room. Each is adopted like a container, and `select` makes its functions the ones that the other files call.

const kinds = [];
let selected = 0, sorter = null, isSorting = false;

const currentKind = () => ({ methods, names, mutationNames, publicMutationNames, reducer, invariant, sampler, migrator, viewFunctions, viewSubjects, disguiser, hooks, guard });

function select(nth) {
  if (nth === selected) return;
  selected = nth;
  ({ methods, names, mutationNames, publicMutationNames, reducer, invariant, sampler, migrator, viewFunctions, viewSubjects, disguiser, hooks, guard } = kinds[nth]);
}

// Returns what Rust has to know about each kind, or a problem.
function adoptKinds(source) {
  const listed = rules.kindsOf(source, allowsMutations), described = [];
  if (typeof listed === 'string') return { problem: listed };
  hasRooms = true;
  refuseGuardIn(source, 'beside "rooms"', 'export it from each kind that it is to guard');
  sorter = source.sortRoom ?? null;
  const ofKind = (nth, { problem }) => ({ problem: 'the kind "' + listed[nth][0] + '": ' + problem });
  for (let nth = 0; nth < listed.length; nth++) {
    [methods, names, places, lengths, viewFunctions, viewNames, viewPlaces, viewLengths] = [[], [], [], [], [], [], [], []];
    [hooks, hasHooks, hookPlaces, viewSubjects] = [[], [], [], []];
    if (listed[nth][1].invariantOfAll !== undefined) refuse(MESSAGES.invariantInKind(listed[nth][0]));
    refuseGuardBeside(source.rooms[listed[nth][0]], listed[nth][1]);
    described[nth] = adoptContainer(listed[nth][1], null);
    if (described[nth].problem !== undefined) return ofKind(nth, described[nth]);
    kinds[selected = nth] = currentKind();
  }
  if (source.version !== undefined && !isVersion(source.version)) return versionProblem(source.version);
  endLoading();
  for (let nth = 0; nth < listed.length; nth++) {
    select(nth);
    const initial = initialState(listed[nth][1]);
    if (initial.problem !== undefined) return ofKind(nth, initial);
    described[nth] = { ...described[nth], initial: initial.state, name: listed[nth][0] };
  }
  return { kinds: described, hasRooms, version: source.version, hasSorter: sorter !== null, sorterPlace: place(sorter), hasInvariantOfAll: invariantOfAll !== null };
}

// Calls `sortRoom`. Returns S and the new name, '' to drop the room, or a failure.
function sortRoom(name, state) {
  host.begin(INVARIANT);
  isSorting = true;
  try {
    const call = sorter, sorted = rules.readSorted(call(name, state), hookReader);
    return sorted === null ? '' : 'S' + sorted;
  } catch (error) {
    return error instanceof rules.InvalidResult ? failed('sortRoom ' + error.message) : broke('sortRoom', error);
  } finally {
    isSorting = false;
    host.begin(LOADING);
  }
}
