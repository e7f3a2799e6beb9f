// Whose turn it is, and the time and chance that it may know. Rust keeps count of turns.

const LOADING = 0, METHOD = 1, REDUCER = 2, INVARIANT = 3;
let time = 0, elapsed = 0;
function clock(now, since) {
  time = now;
  elapsed = since;
}

const random = () => host.random();
const uuid = () => host.uuid();

function clockError(what, instead) {
  if (isViewing) return new TypeError(what + ' ' + MESSAGES.clockInView());
  if (host.turn() === INVARIANT) {
    return new TypeError(what + ' in an invariant: it is asked about the state, and nothing else');
  }
  const isReducer = host.turn() === REDUCER;
  const where = isReducer ? 'a reducer' : 'code that runs at load';
  const advice = isReducer
    ? 'the third argument of reduce has ' + instead + ', the same on every node; or let the method put it into the action'
    : 'a call\'s context has ' + instead;
  return new TypeError(what + ' in ' + where + ' would differ between nodes: ' + advice);
}

function nowFor(what) {
  if (host.turn() !== METHOD) throw clockError(what, '`time`');
  return time;
}
