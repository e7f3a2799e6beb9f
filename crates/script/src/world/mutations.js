// Mutations: their context, and the failures that mutations.rs asks for.

// Whether the script's rules know mutations, and the names of those of the selected kind.
let allowsMutations = false;
let mutationNames = [], publicMutationNames = [];

// The requests that the running mutation has made of its schedule. Rust empties the list.
const requests = [];

// The timers and effects before the running mutation, or undefined.
let scheduleBefore;

const selectedKind = {
  get mutations() { return mutationNames; },
  get publicMutations() { return publicMutationNames; },
  get hasWake() { return hooks[WAKE] !== null; },
  get hasEffects() { return hooks[EFFECTS] !== null; },
  show,
  copy(caller, args) {
    const text = host.text(args, 'the value of the arguments for ' + caller);
    if (text === undefined) throw new TypeError(caller + ' got ' + complaint(args, 'args'));
    return parse(text);
  },
};

const planning = {
  schedule(id, at, name, args = []) {
    requests[requests.length] = scheduling.timerRequest(selectedKind, time, id, at, name, args);
  },
  cancel(id) {
    requests[requests.length] = scheduling.cancelRequest(selectedKind, id);
  },
  pending(id) {
    return scheduling.pendingIn(selectedKind, scheduleBefore, requests, id);
  },
  run(name, args = null, options = {}) {
    const id = uuid();
    requests[requests.length] = scheduling.effectRequest(selectedKind, { id, elapsed }, name, args, options);
    return id;
  },
  each(table, conditions, mutation, args = [], options = {}) {
    const call = { id: uuid(), schedule: scheduleBefore, requests };
    const request = scheduling.jobRequest(selectedKind, call, { table, conditions, mutation, args, options });
    const problem = host.jobProblem(table, stringify(request.job.where), mutation);
    if (typeof problem === 'string') throw new TypeError('each: ' + problem);
    requests[requests.length] = request;
    return request.id;
  },
};
values(planning).forEach(freeze);

// Each call gets a new object, because a memoized selector would take a shared one for an unchanged argument.
function mutationContext(state, before) {
  scheduleBefore = before;
  const { time, elapsed, origin, index, caller, claims, room } = methodContext;
  const { schedule, cancel, pending, run, each } = planning;
  return { state, time, elapsed, origin, index, caller, claims, room, random, uuid, reject, read, also, find, count, schedule, cancel, pending, run, each };
}

// Makes the request of an operator's job, and returns the JSON of its id.
function startJob(before, [table, conditions, mutation, args]) {
  scheduleBefore = before;
  return stringify(planning.each(table, conditions, mutation, args));
}

// The outcome of an operator's job that cannot start. A TypeError describes the operator's mistake, and needs no prefix.
const jobRefused = (name, error) => (error instanceof TypeError ? failed(error.message) : threw(name, error));

const updateSchedule = (draft) => scheduling.applyRequests(draft, requests, time);

// The outcome of a mutation that returned what JSON cannot hold.
function mutationReturned(name, result) {
  if (result instanceof Error) return returnedError(name, result);
  if (result instanceof Promise) {
    return failed(name + ' ' + MESSAGES.asyncMutation());
  }
  return failed(name + ' returned ' + complaint(result, 'result'));
}

const mutationLeft = (name, draft) => failed(name + ' stored ' + complaint(draft, 'state'));

// The failure of a mutation that has returned its state or a copy of it, or undefined.
function checkResult(name, result, draft, hasChanged, hasListed, hasCaller) {
  const isForUser = hasCaller && methodContext.caller !== null;
  const problem = resultProblem(result, draft, { hasChanged, hasListed, isForUser });
  return problem === undefined ? undefined : failed(name + ' ' + problem);
}

// The JSON of the result of a scheduled call whose only request is the leader's, or an empty text.
const problemOf = (schedule) => stringify(scheduling.problemOf(schedule, requests[0])) ?? '';
