// Scripts have no locales and no time zones. These functions warn once that they ignore such arguments. They must not
// throw, because stored actions have to give the same states as before.

for (const [prototype, firstIgnored, ...names] of [
  [DatePrototype, 0, 'toLocaleString', 'toLocaleDateString', 'toLocaleTimeString'],
  [Number.prototype, 0, 'toLocaleString'],
  [String.prototype, 0, 'toLocaleLowerCase', 'toLocaleUpperCase'],
  [String.prototype, 1, 'localeCompare'],
]) {
  for (const name of names) {
    const original = prototype[name];
    let hasWarned = false;
    hide(prototype, name, { [name](...args) {
      if (!hasWarned && (args[firstIgnored] !== undefined || args[firstIgnored + 1] !== undefined)) {
        hasWarned = true;
        host.log(1, name + '() ignores its locale and options' + (prototype === DatePrototype ? ', including timeZone, and uses UTC' : '')
          + ': scripts have no Intl. Store the plain value, and format or sort it in the page', '');
      }
      return apply(original, this, args);
    } }[name]);
    defineProperty(prototype[name], 'length', { value: original.length });
  }
}
