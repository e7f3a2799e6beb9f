// Runs the container, the commands and the Node program of docs/guide/devtools.md, with a free port.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { built } from '../lib/native.js'
import { startDev } from './devtools.mjs'

const PAGE = readFileSync(new URL('../../../docs/guide/devtools.md', import.meta.url), 'utf8')

/** @param {string} language */
const blocks = (language) =>
  PAGE.split(`\`\`\`${language}\n`)
    .slice(1)
    .map((rest) => rest.split('```')[0])

/** @param {string} text */
const withoutTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT\S+Z/g, 'TIME')

test('the commands and the program print what the guide shows', async (t) => {
  const [container, program] = blocks('js')
  const { cwd, url } = await startDev(t, container)
  const [exported, ...commands] = blocks('console').join('').split(/^\$ /m).slice(1)
  const at = new URL(new URL(exported.split('=')[1]).pathname, url).href
  const env = {
    ...process.env,
    CONFLUX_AT: at,
    PATH: `${dirname(built('conflux'))}${delimiter}${process.env.PATH}`,
  }
  for (const command of commands) {
    const [line, ...output] = command.split('\n')
    const { stdout, stderr } = spawnSync('sh', ['-c', line], { cwd, env, encoding: 'utf8' })
    assert.equal(withoutTimes(stdout), withoutTimes(output.join('\n')), `${line}\n${stdout}${stderr}`)
  }

  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(fileURLToPath(new URL('..', import.meta.url)), join(cwd, 'node_modules/conflux'))
  writeFileSync(join(cwd, 'package.json'), '{"type": "module"}')
  writeFileSync(join(cwd, 'main.js'), program)
  const expected = Array.from(program.matchAll(/\/\/ prints (.*\n)/g), ([, line]) => line).join('')
  assert.equal(
    execFileSync(process.execPath, ['main.js'], { cwd, env: { ...env, FORCE_COLOR: '0' }, encoding: 'utf8' }),
    expected,
  )
})
