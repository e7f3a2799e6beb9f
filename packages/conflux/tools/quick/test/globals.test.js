// Follows the advice that a script gets for the web's globals.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { root, runTool } from './support.js'

function evaluate(expressions, imports = []) {
  fs.writeFileSync(path.join(root, 'globals.js'), `${imports.join('\n')}
    export const initialState = 0, reduce = (state) => state
    export const methods = { go: (_, nth) => [${expressions.map((expression) => `() => ${expression}`)}][nth]() }`)
  const { output } = runTool('conflux', ['dev', 'globals.js', '--nodes', '1', '--devtools', 'off'], expressions.map((_, nth) => `go ${nth}\n`).join(''))
  return { output, actions: (output.match(/^\{.*/gm) ?? []).map((line) => JSON.parse(line).action) }
}

test('the errors for URL and text encoding name imports that work', () => {
  const results = {
    "new URL('https://Bücher.example/a/../b?q=é').href": 'https://xn--bcher-kva.example/b?q=%C3%A9',
    "new URLSearchParams('a=b+c').get('a')": 'b c',
    "new TextEncoder().encode('é😀').length": 6,
    'new TextDecoder().decode(new Uint8Array([195, 169, 255]))': 'é\uFFFD',
  }
  const imports = new Set(evaluate(Object.keys(results)).output.match(/(?<=`)import [^`]+/g))
  const { output, actions } = evaluate(Object.keys(results), [...imports])
  assert.deepEqual(actions, Object.values(results), output)
  assert.doesNotMatch(output, /not defined/)
})

test('a script that catches the error for URL gets a warning', () => {
  const { output } = evaluate(["{ try { return new URL('https://a.example').host } catch { return 'invalid' } }"])
  assert.match(output, /globals\.js:3: in a script, URL is not defined .*npm install/)
})

test('an ignored time zone or locale is reported once, and changes no result', () => {
  const zoned = "new Date(0).toLocaleString(undefined, { timeZone: 'Asia/Tokyo' })"
  const { output, actions } = evaluate([zoned, zoned, "'a'.localeCompare('B', 'de')", 'new Date(0).toLocaleDateString()'])
  assert.deepEqual(actions, ['1970-01-01 00:00:00', '1970-01-01 00:00:00', 1, '1970-01-01'])
  assert.deepEqual(output.match(/\w+\(\) ignores[^:]*/g), [
    'toLocaleString() ignores its locale and options, including timeZone, and uses UTC',
    'localeCompare() ignores its locale and options',
  ])
})
