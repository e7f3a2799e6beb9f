// `conflux/zones`: gives a script its time zones. The bundler finds the import, and adds `additions/zones.js`. Node and browsers have
// their own zones, so this module is empty.

// oxlint-disable-next-line unicorn/require-module-specifiers
export {}
