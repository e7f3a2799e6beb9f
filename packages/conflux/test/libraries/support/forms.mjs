// The state of the libraries that validate.

export const FORMS_STATE = {
  valid: { name: ' José ', site: 'https://example.com/é', age: 7, tags: ['a'], extra: true },
  invalid: { name: '', site: 'example', age: -1.5, tags: [1] },
  users: [],
}

/** A context for `checked`, whose `reject` returns its arguments. */
export const REJECTING = { reject: (...reason) => reason }
