// Lookups: `find` and `count`, which lookups.rs implements.

// The objects that have reached the script as data, and could pass for bounds. If `{ handle }` accepted one of them, a user could
// turn that equality into a range.
const boundsInData = own(new WeakSet(), WeakSet.prototype, 'has', 'add');
const BOUNDS = freeze({ __proto__: null, gt: true, gte: true, lt: true, lte: true });

// Notes such objects in a value that has just been parsed.
function noteBounds(data) {
  const open = [data];
  while (open.length > 0) {
    const value = open[open.length - 1];
    open.length--;
    if (typeof value !== 'object' || value === null) continue;
    const names = keys(value);
    if (names.length > 0 && BOUNDS[names[0]] === true) boundsInData.add(value);
    for (let i = 0; i < names.length; i++) open[open.length] = value[names[i]];
  }
}

// Returns the JSON of an argument of the function `name`. JSON omits a property that is undefined, so more rows would match.
function definedText(name, value, root) {
  const text = host.text(value, 'the value of the ' + root + ' for ' + name);
  if (text === undefined) throw new TypeError(name + ' got ' + complaint(value, root));
  refuseUndefined(name, value, root, 2);
  return text;
}

function refuseUndefined(name, value, path, levels) {
  if (value === undefined) throw new TypeError(name + ' ' + MESSAGES.undefinedInLookup(path));
  if (typeof value !== 'object' || value === null || levels === 0) return;
  const names = keys(value);
  for (let i = 0; i < names.length; i++) refuseUndefined(name, value[names[i]], path + '.' + names[i], levels - 1);
}

// Checks the table and the conditions that the function `name` has got, and returns the JSON of the conditions.
function conditionsText(name, table, conditions) {
  if (typeof table !== 'string' || !table.isWellFormed() || typeof conditions !== 'object' || conditions === null) {
    throw new TypeError(name + ' ' + MESSAGES.wrongLookup(show(table), show(conditions)));
  }
  const text = definedText(name, conditions, 'conditions');
  const columns = keys(conditions);
  for (let i = 0; i < columns.length; i++) {
    const condition = conditions[columns[i]];
    if (typeof condition !== 'object' || condition === null || isArray(condition)) continue;
    if (boundsInData.has(condition) || host.isOfState(condition)) throw new TypeError(name + ' ' + MESSAGES.boundsFromData(columns[i]));
  }
  return text;
}

function lookUp(name, table, conditions, options) {
  const ofConditions = conditionsText(name, table, conditions);
  const ofOptions = options === undefined ? 'null' : definedText(name, options, 'options');
  const { json, mayHaveBounds, problem, endsCall } = host[name](table, ofConditions, ofOptions);
  if (json === undefined) {
    const error = new TypeError(name + ': ' + problem);
    if (endsCall) refuseCall(error);
    throw error;
  }
  const found = parse(json);
  if (mayHaveBounds) noteBounds(found);
  return found;
}

const find = (table, conditions, options) => lookUp('find', table, conditions, options);
const count = (table, conditions, options) => lookUp('count', table, conditions, options);
