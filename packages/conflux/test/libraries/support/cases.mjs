// Declares the cases that cannot work in a script. The file of a library has these exports:
//
// - `initialState` is the state from which each case starts.
// - `cases` has functions that change a state in place.
// - `needsImmer` is true if the cases need a draft of Immer. Immer's `produce` then gives the expected state.
// - `allowedWarning` matches the warnings that a node may give. Any other warning fails the test.

/**
 * Marks a case that must fail in every form in a script.
 *
 * `subject` is the first cell of its row in the table "Functions that fail" of `docs/reference/scripts.md`.
 */
export const failsInScripts = ({ subject, message }, change) =>
  Object.assign(change, { limit: { subject, message, forms: ['view', 'reducer', 'mutation'] } })

/** Marks a case that reads the clock or a random number, which only a mutation or a method has in a script. */
export const needsMutation = (subject, change) =>
  Object.assign(change, {
    limit: {
      subject,
      message: /(?:Date\.now|new Date|Math\.random)\(\) in a (?:reducer|view)/,
      forms: ['view', 'reducer'],
    },
  })

/** Returns a value as JSON stores it. A state cannot hold the instances of a library's classes. */
export const asJson = (value) => JSON.parse(JSON.stringify(value))
