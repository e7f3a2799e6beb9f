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
for (const [name, level, print] of [
  ['error', 0], ['warn', 1], ['log', 2], ['info', 2], ['dirxml', 2], ['debug', 3],
  ['dir', 2, (values) => printing.inspect(values[0], values[1]?.depth === null ? Infinity : values[1]?.depth)],
  ['table', 2, (values) => printing.table(values[0], values[1])],
]) {
  console[name] = { [name](...values) {
    host.log(level, printed(() => (print ?? printing.format)(values)), String(new Error().stack));
  } }[name];
}
for (const name of ['count', 'countReset', 'time', 'timeLog', 'timeEnd']) {
  console[name] = { [name](label, ...values) {
    host.console(name, labelText(label), printed(() => printing.format(values)), String(new Error().stack));
  } }[name];
}
for (const name of ['trace', 'group', 'groupCollapsed', 'groupEnd', 'clear']) {
  console[name] = { [name](...values) {
    host.console(name, '', printed(() => printing.format(values)), String(new Error().stack));
  } }[name];
}
console.assert = function assert(condition, ...values) {
  if (condition) return;
  const details = values.length === 0 ? '' : ': ' + printed(() => printing.format(values));
  host.log(1, 'Assertion failed' + details, String(new Error().stack));
};
hide(global, 'console', console);
