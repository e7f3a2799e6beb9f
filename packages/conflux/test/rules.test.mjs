// Tests that the limits and messages that both hosts need stand once.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'

/** A string literal of this length that both hosts have is a message, and not a name. */
const MESSAGE = /(['`])((?:(?!\1)[^\n\\]){32,})\1/g

function messagesIn(directory) {
  const url = new URL(directory, import.meta.url)
  const files = fs.readdirSync(url).filter((name) => name.endsWith('.js'))
  const lines = files.flatMap((name) => fs.readFileSync(new URL(name, url), 'utf8').split('\n'))
  const code = lines.filter((line) => !/^\s*(\/\/|\/?\*)/.test(line))
  const texts = code.flatMap((line) => Array.from(line.matchAll(MESSAGE), (match) => match[2]))
  const withoutValues = texts.map((text) => text.replaceAll(/\$\{[^}]*\}/g, '_'))
  return new Set(withoutValues.filter((text) => /^(?:[^ ]+ ){4}/.test(text) && !/[=(){}]/.test(text)))
}

test('no message stands in the code of both hosts', () => {
  const ofScripts = messagesIn('../../../crates/script/src/world/')
  const ofNode = messagesIn('../lib/')
  assert.ok(ofScripts.size > 20 && ofNode.size > 20, 'the messages were not found')
  assert.deepEqual(
    [...ofScripts].filter((text) => ofNode.has(text)),
    [],
  )
})
