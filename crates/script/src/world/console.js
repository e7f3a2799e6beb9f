// The console: the log of the node. Rust keeps the counters, timers and groups, so that a script cannot read them.

// Printing must not fail a call, unless it reaches one of the call's limits.
function printed(print) {
  try {
    return print().toWellFormed();
  } catch (error) {
    if (isOutOfMemory(error)) throw error;
    return '[this value cannot be printed]';
  }
}
const labelText = (label) => (label === undefined ? 'default' : printed(() => printing.format([label])));
const console = {};

// Release 0.1.13 lacks these functions. Code that every node runs, such as a reducer, must not see them, or old and new nodes
// would apply one log differently.
const NEWER_IN_CONSOLE = ['clear', 'count', 'countReset', 'dirxml', 'groupCollapsed', 'time', 'timeEnd', 'timeLog'];
function addToConsole(name, run) {
  if (!NEWER_IN_CONSOLE.includes(name)) return void (console[name] = run);
  freeze(run);
  defineProperty(console, name, {
    get: () => (isViewing || host.turn() === METHOD ? run : undefined),
    set(value) {
      if (!defineProperty(this, name, { value, writable: true, enumerable: true })) throw new TypeError('object is not extensible');
    },
    configurable: true,
  });
}
for (const [name, level, print] of [
  ['error', 0], ['warn', 1], ['log', 2], ['info', 2], ['dirxml', 2], ['debug', 3],
  ['dir', 2, (values) => printing.inspect(values[0], values[1]?.depth === null ? Infinity : values[1]?.depth)],
  ['table', 2, (values) => printing.table(values[0], values[1])],
]) {
  addToConsole(name, { [name](...values) {
    host.log(level, printed(() => (print ?? printing.format)(values)), String(new Error().stack));
  } }[name]);
}
for (const name of ['count', 'countReset', 'time', 'timeLog', 'timeEnd']) {
  addToConsole(name, { [name](label, ...values) {
    host.console(name, labelText(label), printed(() => printing.format(values)), String(new Error().stack));
  } }[name]);
}
for (const name of ['trace', 'group', 'groupCollapsed', 'groupEnd', 'clear']) {
  addToConsole(name, { [name](...values) {
    host.console(name, '', printed(() => printing.format(values)), String(new Error().stack));
  } }[name]);
}
console.assert = function assert(condition, ...values) {
  if (condition) return;
  const details = values.length === 0 ? '' : ': ' + printed(() => printing.format(values));
  host.log(1, 'Assertion failed' + details, String(new Error().stack));
};
hide(global, 'console', console);
