// Runs one container on both hosts: as a script, and inside Node.
import path from 'node:path'
import { describe } from 'node:test'
import { pathToFileURL } from 'node:url'
import { start } from 'conflux/testing'
import { Programs } from './programs.mjs'

/** Declares the same tests for each host. `declare` gets the host's name. */
export function onBothHosts(declare) {
  describe('in a script', () => declare('script'))
  describe('inside Node', () => declare('Node'))
}

/** Starts the container with this source until the test ends. It may import `packages`, and `start` gets `options`. `warnings` returns what it has logged so far. */
export async function startOn(t, host, source, packages = [], options = {}) {
  const programs = new Programs(t, { 'app.mjs': source })
  programs.link(...packages)
  const app = pathToFileURL(path.join(programs.directory, 'app.mjs'))
  const mocks = [t.mock.method(console, 'log', () => {}), t.mock.method(process, 'emitWarning', () => {})]
  const site = await start(host === 'script' ? app : await import(app), options)
  t.after(site.close)
  const warnings = () => mocks.flatMap(({ mock }) => mock.calls.map((call) => call.arguments.join(' ')))
  return { ...site, warnings }
}
