// Tests the container on one real node.

import { start } from 'conflux/testing'
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'

const ORG = 'org/acme'
const WEB = 'project/acme/WEB'
const APP = 'project/acme/APP'
const DAY = 86_400_000
const INVITATION_DAYS = 7
const ACCESS = new URL('access.txt', import.meta.url)
const PAGE = { limit: 50, after: null }
const namesOf = (rows) => rows.map(({ key, id }) => `${key}-${id}`)

test('an organisation tracks its issues', async (t) => {
  const site = await start(new URL('../app.ts', import.meta.url), { access: true })
  t.after(site.close)
  const [anna, adam, ben, vera, eve] = ['anna', 'adam', 'ben', 'vera', 'eve'].map((name) => site.as(name))
  const column = (filter, page = PAGE) => vera.room(WEB).query('column', ['todo', filter, page])
  const search = async (words) => namesOf(await ben.room(ORG).query('search', [words]))
  const invite = (role) => anna.room(ORG).perform('invite', [role])

  await anna.room(ORG).perform('create', ['Acme', 'Anna'])
  for (const [user, role] of [
    [ben, 'member'],
    [vera, 'viewer'],
  ]) {
    const code = await invite(role)
    await user.room(ORG).perform('join', [code, role])
    await assert.rejects(eve.room(ORG).perform('join', [code, 'Eve']), /not valid/)
  }
  for (const key of ['WEB', 'APP']) await anna.room(ORG).perform('addProject', [key, key])
  await eve.room('org/other').perform('create', ['Other', 'Eve'])
  await eve.room('org/other').perform('addProject', ['WEB', 'Web'])
  await eve.room('project/other/WEB').perform('add', ['Secret login', 'todo'])
  for (const [room, id, title] of [
    [WEB, 1, 'Redesign the footer, which hides the link to the login page'],
    [WEB, 2, 'Dark mode'],
    [APP, 1, 'Login fails'],
  ]) {
    assert.equal(await ben.room(room).perform('add', [title, 'todo']), id)
  }
  for (const room of [WEB, APP])
    await anna.room(room).perform('edit', [1, { assignee: 'ben', priority: 'high' }])

  // Each request is also tried as all other users, so one user per request is enough. The last test compares the results.
  await t.test('a member reads issues and organisations', async () => {
    assert.equal((await ben.room(WEB).query('issue', [2])).title, 'Dark mode')
    assert.deepEqual(await ben.room(WEB).query('totals', [{}]), [{ status: 'todo', total: 2 }])
    assert.deepEqual(await vera.room('site').query('myOrgs'), [{ room: ORG, name: 'Acme', role: 'viewer' }])
  })

  await t.test('a call cannot name the wrong user or room', async () => {
    await assert.rejects(eve.room(`${ORG}/mine`).perform('create', ['Acme', 'Eve']), /An address has/)
    await assert.rejects(anna.room(ORG).perform('addProject', ['3D', 'Models']), /begins with a letter/)
    await assert.rejects(anna.room(ORG).perform('setRole', ['anna', null]), /other than the owner/)
    await assert.rejects(anna.room(ORG).perform('setRole', ['eve', 'admin']), /Choose a member\./)
    await assert.rejects(anna.room(WEB).perform('edit', [1, { assignee: 'eve' }]), /Assign a member/)
    await assert.rejects(ben.room('project/acme/NONE').perform('add', ['Lost', 'todo']), /no such project/)
  })

  await t.test('an operator needs no role, but a project, and cannot be an author', async () => {
    await site.room(ORG).perform('revoke', ['unknown'])
    await assert.rejects(site.room('project/acme/NONE').perform('add', ['Lost', 'todo']), /no such project/)
    await assert.rejects(site.room(WEB).perform('comment', [1, 'Hello']), /Only a user/)
  })

  await t.test('an invitation ends when it is revoked, after a week, or with an admin', async () => {
    const join = (code) => adam.room(ORG).perform('join', [code, 'Adam'])
    const revoked = await invite('admin')
    await anna.room(ORG).perform('revoke', [revoked])
    await assert.rejects(join(revoked), /not valid/)

    await join(await invite('admin'))
    const known = await invite('admin')
    assert.deepEqual(Object.keys((await anna.room(ORG).query('summary')).invitations), [known])
    await anna.room(ORG).perform('setRole', ['adam', null])
    await assert.rejects(join(known), /not valid/)

    const old = await invite('admin')
    assert.deepEqual(Object.keys((await anna.room(ORG).query('summary')).invitations), [old])
    await site.advance(INVITATION_DAYS * DAY)
    await assert.rejects(join(old), /expired/)
  })

  await t.test('a column is filtered and paged', async () => {
    const cards = await column({})
    assert.deepEqual(
      cards.map(({ id }) => id),
      [2, 1],
    )
    assert.deepEqual(await column({}, { limit: 1, after: cards[0] }), [cards[1]])
    for (const filter of [{ assignee: 'ben' }, { priority: 'high' }, { assignee: 'ben', priority: 'high' }])
      assert.deepEqual(await column(filter), [cards[1]])
  })

  await t.test('search ranks the issues of one organisation', async () => {
    assert.deepEqual(await search('logi'), ['APP-1', 'WEB-1'])
  })

  await t.test('search finds an issue by its name, before those that mention it', async () => {
    for (const id of [1, 2]) await ben.room(WEB).perform('edit', [id, { body: 'See WEB-2 about UTF-8.' }])
    assert.deepEqual(await search('web-2'), ['WEB-2', 'WEB-1'])
    assert.deepEqual(await search('APP-1'), ['APP-1'])
    assert.deepEqual((await search('UTF-8')).toSorted(), ['WEB-1', 'WEB-2'])
    assert.deepEqual(await search('APP-9'), [])
  })

  await t.test('my issues follow a move between projects', async () => {
    const mine = async () => namesOf(await ben.room(ORG).query('mine', [PAGE]))
    await assert.rejects(ben.room(WEB).perform('move', [1, 'NONE']), /no such project/)
    assert.deepEqual(await mine(), ['APP-1', 'WEB-1'])
    await ben.room(WEB).perform('comment', [1, 'This belongs to the app.'])
    await ben.room(WEB).perform('move', [1, 'APP'])
    assert.deepEqual(await mine(), ['APP-1', 'APP-2'])
    await ben.room(APP).perform('comment', [2, 'It has arrived.'])
    assert.equal((await ben.room(APP).query('issue', [2])).comments.length, 2)
  })

  await t.test('a detached file is erased', async () => {
    const file = `acme_WEB_2_${crypto.randomUUID()}`
    const attach = (user, id) => user.room(WEB).perform('attach', [2, id, { name: 'log.txt', bytes: 3 }])
    await assert.rejects(attach(vera, file), /needs the role member/)
    await assert.rejects(attach(ben, 'other_WEB_2_secret'), /not the id of a new file/)
    await attach(ben, file)
    await assert.rejects(attach(ben, file), /not the id of a new file/)
    await assert.rejects(ben.room(WEB).perform('move', [2, 'APP']), /not uploaded yet/)
    assert.equal((await ben.room(WEB).query('file', [2, file])).name, 'log.txt')
    await ben.room(WEB).perform('detach', [2, file])
    assert.deepEqual(
      site.effects('erase').map(({ args }) => args),
      [{ file }],
    )
  })

  await t.test('an import creates its project', async () => {
    const row = {
      project: 'OPS',
      title: 'Renew the certificate',
      body: '',
      status: 'done',
      priority: 'low',
      created: '2029-12-24',
    }
    await site.room('project/acme/OPS').perform('import', [row])
    assert.deepEqual(await vera.room('project/acme/OPS').query('totals', [{}]), [
      { status: 'done', total: 1 },
    ])
    await assert.rejects(site.room('project/none/OPS').perform('import', [row]), /Create the organisation/)
    await assert.rejects(site.room(WEB).perform('import', [{ ...row, created: 'soon' }]), /Write a date/)
  })

  await t.test('only the owner of the site sees statistics', async () => {
    await site.room('site').perform('appoint', ['eve'])
    assert.deepEqual(await eve.room('site').query('sizes'), [
      { orgs: 2, users: 4, projects: 4, issues: 5, bytes: 0 },
    ])
    assert.deepEqual(
      (await eve.room('site').query('days')).map(({ issues }) => issues),
      [1, 4],
    )
    assert.deepEqual((await eve.room('site').query('largest'))[0], { room: APP, issues: 2 })
  })

  await t.test('the same users can see and do the same things', async () => {
    const table = `${await site.access({ open: ['create', 'join'] })}\n`
    console.log(table)
    // After a deliberate change, run the test with UPDATE=1, and review the difference.
    if (process.env.UPDATE) writeFileSync(ACCESS, table)
    assert.equal(table, readFileSync(ACCESS, 'utf8').replaceAll('\r\n', '\n'))
  })
})
