// Exports a busy tenant at a random moment. Then puts it back, or moves it and goes back, with the commands of the manual.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from 'conflux/testing'
import { provide } from 'conflux/yjs'
import * as Y from 'yjs'
import { BY_NODE, Programs } from './programs.mjs'
import { seededRandom } from './users-model/clock.mjs'

const SEEDS = process.env.REPAIR_SEEDS?.split('..').map(Number) ?? [0, 2]

const ACCOUNTS = ['account/acme/1', 'account/acme/2', 'account/acme/3']
const DOC = 'doc/acme/1'
const SCOPE = ['--prefix', 'account/acme/', '--prefix', 'doc/acme/']

// Each piece of work is in `waiting` until its end has reached the state.
const APP = `import { yjsKind } from 'conflux/yjs/kind'
function mail({ state, run }, id) {
  state.waiting[id] = 'mail'
  run('mail', { id }, { done: 'ended' })
}
const account = {
  initialState: { balance: 100, credited: {}, waiting: {}, failed: [], ticks: 0 },
  mutations: {
    transfer({ state, run }, id, room) {
      state.balance -= 10
      state.waiting[id] = 'transfer'
      run('room', { room, method: 'credit', args: [id] }, { done: 'transferred' })
    },
    mail,
    ask({ state, run }, id) {
      state.waiting[id] = 'reply'
      run('reply', { id }, { progress: 'grew', done: 'ended', attempts: 3 })
    },
    remind({ state, time, schedule }, id, _, ms) {
      state.waiting[id] = 'timer'
      schedule(id, time + ms, 'mail', [id])
    },
    tick({ state, time, schedule }) {
      state.ticks += 1
      schedule('tick', time + 300, 'tick')
    },
  },
  internalMutations: {
    credit({ state }, id) {
      if (!state.credited[id]) state.balance += 10
      state.credited[id] = true
    },
    transferred({ state }, { error }, { args: [id] }) {
      if (error !== undefined) state.balance += 10
      delete state.waiting[id]
    },
    grew() {},
    ended({ state }, { error }, { id }) {
      if (error !== undefined) state.failed.push(id)
      delete state.waiting[id]
    },
  },
  views: { balance: ({ state }) => state.balance },
}
export const rooms = { account, doc: yjsKind({ access: () => 'write' }) }`

const SERVER = `import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { yjsEffects } from 'conflux/yjs'
export const effects = {
  ...yjsEffects({ derive: (doc) => doc.getText('text').toString() }),
  async mail({ id }, { key }) {
    appendFileSync('mails', id + ' ' + key + '\\n')
    await sleep(200)
  },
  async reply(_, { progress }) {
    for (let nth = 0; nth < 4; nth++) progress(await sleep(100, 'word'))
  },
}`

async function startSite(programs, ...ownFlags) {
  const at = `127.0.0.1:${await freePort()}`
  const flags = ['--guests', '--server', 'server.js', '--http', at, '--user-rate', '10000', ...ownFlags]
  const { users } = await programs.node(flags, BY_NODE)
  const ask = async (route, body) => {
    const init = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    }
    return (await fetch(`http://${at}${route}`, body && init)).json()
  }
  const run = (...args) => programs.run(...args, '--at', at)
  return {
    users,
    ask,
    run,
    state: async (room) => (await ask(`/state?room=${room}`)).state,
    import(file, ...more) {
      const [digest] = /\w+(?=\s*$)/.exec(run('import', file, '--dry-run', ...more))
      run('import', file, '--tested-on', digest, ...more)
    },
  }
}

for (let seed = SEEDS[0]; seed < SEEDS[1]; seed++) {
  const isMove = seed % 2 === 1
  test(`generated work goes on after its tenant was ${isMove ? 'moved and returned' : 'put back'} (seed ${seed})`, async (t) => {
    const random = seededRandom(seed)
    const pick = (list) => list[Math.floor(random() * list.length)]
    const programs = new Programs(t, {
      'app.js': APP,
      'server.js': SERVER,
      mails: '',
      key: 'ab'.repeat(32),
      'package.json': '{"type":"module"}',
    })
    programs.link('conflux', 'yjs')
    const site = await startSite(
      programs,
      '--data',
      'a',
      '--keep',
      'bucket',
      '--keep-key-file',
      'key',
      '--keep-every',
      '100ms',
    )
    const client = programs.connect(site.users)
    for (const room of ACCOUNTS) await client.room(room).perform('tick')
    const doc = new Y.Doc()
    const provider = provide(client.room(DOC), doc)

    let count = 0
    /** Makes calls for a random time. The last ones are still under way when this resolves. */
    async function work() {
      for (let step = 10 + random() * 30; step > 0; step--) {
        await sleep(random() * 60)
        doc.getText('text').insert(0, 'a')
        const calls = Array.from({ length: 3 }, () =>
          client
            .room(pick(ACCOUNTS))
            .perform(pick(['transfer', 'transfer', 'mail', 'ask', 'remind']), [
              `w${count++}`,
              pick(ACCOUNTS),
              random() * 1000,
            ]),
        )
        await Promise.all(calls)
      }
    }

    await work()
    await programs.until(provider.isSaved)
    if (isMove) {
      site.run('rooms', ...SCOPE, '--hold')
      const exported = site.run('state', ...SCOPE)
      programs.write({ 'acme.jsonl': exported, 'remove.jsonl': exported.trim().split('\n').at(-1) })
      provider.close()
      // The move is abandoned before the second cluster runs the tenant.
      const second = await startSite(programs)
      second.run('rooms', ...SCOPE, '--hold')
      second.import('acme.jsonl', '--release-effects')
      site.import('remove.jsonl')
      site.import('remove.jsonl.undo')
    } else {
      // A transfer takes only milliseconds, so the export is from the backup, at an index at which the last one had just begun.
      const call = { room: ACCOUNTS[0], method: 'transfer', args: ['last', ACCOUNTS[1]] }
      const { index } = await site.ask('/perform', call)
      const from = [
        '--from',
        'bucket',
        '--keep-key-file',
        'key',
        '--index',
        String(index + Math.floor(random() * 3) * (seed % 4)),
      ]
      await work()
      await sleep(random() * 2500)
      await programs.until(provider.isSaved)
      provider.close()
      site.run('rooms', ...SCOPE, '--hold')
      await programs.until(() => site.run('status').includes('up to date'))
      programs.write({ 'acme.jsonl': programs.run('state', ...from, ...SCOPE) })
      site.import('acme.jsonl')
    }
    const refusal = await site.ask('/perform', { room: ACCOUNTS[0], method: 'tick' })
    const [id] = site.run('rooms', '--holds').split(' ')
    assert.deepEqual([refusal.error.code, refusal.error.message.includes(id)], ['never_proposed', true])
    const before = await Promise.all(ACCOUNTS.map(site.state))
    site.run('rooms', '--release', id)

    const states = await programs.until(async () => {
      const now = await Promise.all(ACCOUNTS.map(site.state))
      return (
        now.every(
          ({ waiting, ticks }, nth) => Object.keys(waiting).length === 0 && ticks > before[nth].ticks,
        ) && now
      )
    })
    assert.equal(
      states.reduce((total, { balance }) => total + balance, 0),
      300,
    )
    await programs.until(async () => {
      const { yjs, derived } = await site.state(DOC)
      return yjs.base.seq === yjs.seq && derived.length > 0
    })
    const sent = new Set(fs.readFileSync(path.join(programs.directory, 'mails'), 'utf8').trim().split('\n'))
    const ids = [...sent].map((line) => line.split(' ')[0])
    assert.equal(new Set(ids).size, ids.length, 'a mail was sent under two keys')
    const mails = before.flatMap(({ waiting }) =>
      Object.keys(waiting).filter((key) => /mail|timer/.test(waiting[key])),
    )
    assert.deepEqual(
      mails.filter(
        (mail) => !ids.includes(mail) && (isMove || !states.some(({ failed }) => failed.includes(mail))),
      ),
      [],
    )
    t.diagnostic(`the rooms waited for ${before.flatMap(({ waiting }) => Object.values(waiting))}`)
  })
}
