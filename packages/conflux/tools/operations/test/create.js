// Creates the projects that are deployed. The tests run in a network of their own, which reaches no registry.
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'

for (const project of ['poker', 'drill', 'tenants', 'second'])
  fs.rmSync(project, { recursive: true, force: true })
execFileSync('npx', ['--no', 'conflux', 'init', 'poker'])
// `npm ci` makes other requests than `npm install`, and the machines need those in the cache.
for (const command of [['install', '--package-lock-only'], ['ci']]) {
  execFileSync('npm', [...command, '--no-audit', '--no-fund', '--silent'], { cwd: 'poker', stdio: 'inherit' })
}
for (const copy of ['drill', 'tenants', 'second']) execFileSync('cp', ['-a', 'poker', copy])
