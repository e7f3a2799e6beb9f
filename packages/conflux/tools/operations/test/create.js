// Creates the projects that are deployed. The tests run in a network of their own, which reaches no registry.
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'

const COPIES = ['drill', 'tenants', 'second', 'failure']

function install(project, ...packages) {
  // `npm ci` makes other requests than `npm install`, and the machines need those in the cache.
  for (const command of [['install', '--package-lock-only', ...packages], ['ci']]) {
    execFileSync('npm', [...command, '--no-audit', '--no-fund', '--silent'], {
      cwd: project,
      stdio: 'inherit',
    })
  }
}

for (const project of ['poker', ...COPIES]) fs.rmSync(project, { recursive: true, force: true })
execFileSync('npx', ['--no', 'conflux', 'init', 'poker'])
install('poker')
for (const copy of COPIES) execFileSync('cp', ['-a', 'poker', copy])
install('failure', '@sentry/node')
