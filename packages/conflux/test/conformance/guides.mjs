// The containers of the guides to rooms and effects, and the commands that those pages show for them.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { launch, until } from 'conflux/testing'
import { read } from './documents.mjs'
import { Receiver } from './receiver.mjs'
import { timeout } from './subjects.mjs'
import { IN } from './users.mjs'

/** Returns a guide's first block in that language. */
const block = (guide, language) =>
  read(`docs/guide/${guide}.md`).split(`\`\`\`${language}\n`)[1].split('```')[0]

const room = 'kitchen'

export const GUIDES = {
  'guide: the container with rooms': {
    source: block('rooms', 'js'),
    titles: IN.ports,
    steps: [
      { room, user: 'anna', method: 'say', args: [1], code: 'rejected', lists: [] },
      { room, user: 'ben', view: 'chat', stays: true, value: { room, messages: [], here: [] }, lists: [] },
      {
        room,
        user: 'anna',
        method: 'say',
        args: ['hello'],
        until: ({ here }) => here.length > 0,
        lists: [room],
      },
      // Other arguments open a second view, which cannot lag behind the state.
      {
        room,
        user: 'ben',
        view: 'chat',
        args: [2],
        value: { room, messages: [{ from: 'login:anna', text: 'hello' }], here: ['login:ben'] },
      },
      { room, user: 'ben', method: 'close', code: 'failed' },
      { room, method: 'close', until: (state) => state === undefined, lists: [] },
    ],
  },
  'guide: the container with effects': {
    source: block('effects', 'js'),
    titles: IN.operators,
    kinds: ['mail'],
    steps: [
      {
        method: 'signUp',
        args: ['anna@example.com'],
        until: ({ welcomed }) => welcomed.length > 0,
        has: { welcomed: ['anna@example.com'], failed: [] },
        attempts: 1,
      },
      { method: 'sent', args: ['closed', { result: null }], code: 'failed' },
    ],
  },
}

/** Runs `command` beside a guide's container until the test ends. Returns the prompt's answers to `lines`. */
async function answersOf(t, guide, command, lines) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-guide-'))
  fs.writeFileSync(path.join(directory, 'app.js'), block(guide, 'js'))
  const program = launch(command.split(' ').slice(1), { cwd: directory })
  t.after(async () => {
    await program.stop('SIGTERM')
    fs.rmSync(directory, { recursive: true })
  })
  program.stdin.write(`${lines.join('\n')}\n`)
  await program.until('the answers', () => program.stdout.split('\n').length > lines.length, { timeout })
  return program.stdout.split('\n', lines.length).map((line) => JSON.parse(line))
}

export const SESSIONS = {
  async 'guide: the prompt lines create, view and list a room'(t) {
    const [command, ...lines] = block('rooms', 'console')
      .trim()
      .split('\n')
      .map((line) => line.slice(2))
    const answers = await answersOf(t, 'rooms', command.replace(':3000', ':0'), lines)
    assert.deepEqual(
      answers.filter(({ error }) => error !== undefined),
      [],
    )
    assert.deepEqual(answers.find(({ view }) => view === 'chat').value.messages, [
      { from: 'anna', text: 'hello' },
    ])
    assert.deepEqual(answers.at(-1).rooms, [room])
  },

  async 'guide: the command sends the webhook that the page shows'(t) {
    const receiver = new Receiver()
    t.after(() => receiver.close())
    const { type, room: none, data } = JSON.parse(block('effects', 'json'))
    const command = block('effects', 'sh')
      .trim()
      .replace(/http:\S+/, await receiver.listen())
    await answersOf(t, 'effects', command, [`signUp ${JSON.stringify(data.to)}`])
    await until('the webhook', () => receiver.attempts().length > 0, { timeout })
    assert.deepEqual(receiver.attempts()[0], [type, none, data])
  },
}
