// What a throw means: a rejection, or a bug.

class Rejected {
  constructor(message, data) {
    this.message = message;
    this.data = data;
  }
}

function rejectionText(message) {
  if (message === undefined) return 'rejected';
  if (message instanceof Error) return String(message.message) || String(message.name) + ' without a message';
  if (typeof message !== 'object' || message === null) return String(message);
  try {
    return boundedJson(message, 'the message of reject', lengthMax) ?? show(message);
  } catch (error) {
    if (isOutOfMemory(error) || error instanceof RangeError) throw error;
    return show(message);
  }
}

// The first reason why the running function is refused, whatever it catches or returns afterwards. Rust empties the list.
const refusals = [];
function refuseCall(reason) {
  if (refusals.length === 0) refusals[0] = reason;
}

function reject(message, data) {
  try {
    throw new Rejected(rejectionText(message), data);
  } catch (reason) {
    refuseCall(reason);
    throw reason;
  }
}

const isBug = (error) =>
  error instanceof TypeError || error instanceof ReferenceError || error instanceof RangeError
  || error instanceof SyntaxError || error instanceof InternalError || error instanceof URIError
  || error instanceof EvalError;
// Rust knows of it, too; here there is no memory left to do anything about it.
const isOutOfMemory = (error) => error instanceof InternalError && error.message === 'out of memory';

const MESSAGE_MAX = [0, MESSAGE_LENGTH_MAX];
const String_slice = String.prototype.slice;
const shortened = (text) => (text.length > MESSAGE_MAX[1] ? apply(String_slice, text, MESSAGE_MAX) + '…' : text);

// A failure as Rust reads it: kind F, and JSON. Rust knows where the function in hand begins.
const failed = (message, at, reason) => 'F' + stringify({ message: shortened(message).toWellFormed(), at, reason });

function thrownText(error) {
  if (error instanceof Error) return String(error.name) + ': ' + String(error.message);
  if (error instanceof Rejected) return 'reject(' + stringify(error.message) + ')';
  return 'threw ' + show(error) + ', which is no Error; throw an Error instead';
}

const String_indexOf = String.prototype.indexOf;

// Removes the frames of an error's own constructors, as V8 does. The constructor of the base class is the innermost.
function withoutConstructors(stack, prototype) {
  if (prototype === null || prototype === Error.prototype) return stack;
  const rest = withoutConstructors(stack, getPrototypeOf(prototype));
  const type = getOwnPropertyDescriptor(prototype, 'constructor')?.value;
  const name = typeof type === 'function' ? getOwnPropertyDescriptor(type, 'name')?.value : undefined;
  if (typeof name !== 'string' || apply(String_indexOf, rest, ['    at ' + name + ' (']) !== 0) return rest;
  return apply(String_slice, rest, [apply(String_indexOf, rest, ['\n']) + 1]);
}

function placeOf(error) {
  if (!(error instanceof Error) || typeof error.stack !== 'string') return undefined;
  return host.placeOf(withoutConstructors(error.stack.toWellFormed(), getPrototypeOf(error)));
}

// What a method's throw means.
function outcomeOfThrown(name, error) {
  if (error instanceof Rejected) return rejection(name, error.message, error.data, true);
  if (error instanceof Error) return failed(name + ': ' + thrownText(error) + causesText(error), placeOf(error));
  const isObject = typeof error === 'object' && error !== null && !isArray(error);
  return failed(name + ' threw ' + (isObject ? thrownObjectText(error) : show(error)) + ', which is not an Error. To refuse a call, use reject');
}

// The rejection for an Error that a function has returned.
const returnedError = (name, error) => rejection(name, rejectionText(error), error.data, false);

function rejection(name, message, data, strict) {
  if (message.length > lengthMax) return failed(name + ' ' + MESSAGES.longRejection(message.length, lengthMax), undefined, 'limit');
  message = message.toWellFormed();
  let text;
  try {
    text = data === undefined ? '' : host.text(data, 'the data of the rejection');
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return failed(name + ': ' + error.message, undefined, 'limit');
  }
  if (text === undefined) {
    if (strict) return failed(name + ' rejected with ' + complaint(data, 'data'));
    data = undefined;
  }
  const json = stringify({ message, data });
  // What is logged is bounded, whatever it says.
  if (json.length > lengthMax) {
    return failed(name + ' ' + MESSAGES.longRejection(json.length, lengthMax), undefined, 'limit');
  }
  return 'R' + json;
}
