// `conflux/env`: gives a process the variables that a deploy would give it.

import { readVariables } from '../deploy/variables.js'

/** @type {typeof import('../types/env.mjs').loadEnv} */
export function loadEnv(mode) {
  for (const [name, value] of Object.entries(readVariables(mode))) process.env[name] ??= value
}
