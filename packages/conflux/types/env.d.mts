/**
 * Reads a project's `.env` files as `conflux deploy` does. It runs in Node, as an ES module. The syntax is in `docs/reference/deploy.md`.
 *
 * @module conflux/env
 */

/**
 * Adds the variables of `.env.MODE.local`, `.env.MODE`, `.env.local` and `.env` in the current directory to `process.env`. A variable that is
 * already set keeps its value, and an earlier file in that list takes precedence.
 *
 * Throws, and sets nothing, if a file is not Unicode or has a line that could be misread. The message never quotes a value.
 *
 * @param mode such as `development` or `production`
 */
export function loadEnv(mode: string): void
