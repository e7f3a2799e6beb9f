// Scripts have no locales and no time zones, so these functions fail the call if they would ignore such an argument.
//
// Stored scripts must load, and stored actions must give the same states as before. In code that is replayed, the functions therefore
// return their result, and conflux refuses a new script, call or upgrade afterwards.

const hasOptions = (options) => options !== undefined && options !== null && keys(options).length > 0;
const isOnlyUtc = (options) => keys(options).length === 1 && getOwnPropertyDescriptor(Object(options), 'timeZone')?.value === 'UTC';

// The locales whose formats these methods have.
const dateRule = (locales) => (locale, options) =>
  (locale !== undefined && !(typeof locale === 'string' && matches(locales, locale))) || (hasOptions(options) && !isOnlyUtc(options));
const numberRule = (locale, options) => locale !== undefined || hasOptions(options);
const orderRule = (_other, locale, options) => numberRule(locale, options);
// Only these languages have their own rules for capitals.
const hasOwnCase = (locale) => typeof locale === 'string' && matches(/^(?:az|el|hy|lt|tr)\b/i, locale);
const caseRule = (locale) => hasOwnCase(isArray(locale) ? locale[0] : locale);

const isInPackage = () => matches(/node_modules\//, String(new Error().stack));

const FORMAT_ADVICE = 'Store the plain value, and format it in the page';
const ZONE_ADVICE = FORMAT_ADVICE + ". To compute in a time zone, import 'conflux/zones'";
const ORDER_ADVICE = 'Run the script with the npm package, which adds the order of English, or sort in the page';
for (const [prototype, wouldIgnore, advice, ...names] of [
  [DatePrototype, dateRule(/^sv(?:-SE)?$/), ZONE_ADVICE, 'toLocaleString', 'toLocaleTimeString'],
  [DatePrototype, dateRule(/^(?:sv|sv-SE|en-CA)$/), ZONE_ADVICE, 'toLocaleDateString'],
  [Number.prototype, numberRule, FORMAT_ADVICE, 'toLocaleString'],
  [BigInt.prototype, numberRule, FORMAT_ADVICE, 'toLocaleString'],
  [ArrayPrototype, numberRule, FORMAT_ADVICE, 'toLocaleString'],
  [String.prototype, caseRule, 'Convert the text in the page', 'toLocaleLowerCase', 'toLocaleUpperCase'],
  [String.prototype, orderRule, ORDER_ADVICE, 'localeCompare'],
]) {
  for (const name of names) {
    const original = prototype[name];
    let hasWarned = false;
    hide(prototype, name, { [name](...args) {
      if (wouldIgnore(args[0], args[1], args[2])) {
        const message = name + '() would ignore its locale or options, because scripts have no Intl. ' + advice;
        const turn = host.turn();
        if (isViewing || turn === METHOD || (turn === INVARIANT && !isSorting)) throw new TypeError(message);
        if (turn === REDUCER) refuseCall(new TypeError(message));
        // A package may only probe the engine while it loads.
        if (turn === LOADING && !hasWarned && !isInPackage()) refuse(message);
        if (!hasWarned) warn(message);
        hasWarned = true;
      }
      return apply(original, this, args);
    } }[name]);
    defineProperty(prototype[name], 'length', { value: original.length });
  }
}
