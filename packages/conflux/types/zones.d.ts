/**
 * Gives a script the time zones that libraries such as Luxon need. Write `import 'conflux/zones'` in any file of the container. The module
 * has no exports, and does nothing in Node or a browser. The details are in `docs/reference/scripts.md`.
 *
 * @module conflux/zones
 */

// oxlint-disable-next-line unicorn/require-module-specifiers
export {}
