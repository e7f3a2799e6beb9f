// Keeps the backup of one node in buckets of SeaweedFS that have versioning or Object Lock.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { startBucket } from './bucket.js'
import { CONFLUX, directory, endAll, run, start, until } from './processes.js'

const APP = `export const initialState = {}
export const methods = { set: (_, change) => change }
export const reduce = (state, change) => ({ ...state, ...change })`

const AT = '127.0.0.1:8001'

let server

const conflux = (status, ...args) =>
  run(status, CONFLUX, args, { env: { ...server.variables, CONFLUX_AT: AT } })

/** Creates the bucket `backups-NAME` with one setting. Returns a function that makes a request to it. */
async function createBucket(name, { headers, setting, body }) {
  const request = (query, options) => server.request(`-${name}${query}`, options)
  assert.ok((await request('', { method: 'PUT', headers })).ok)
  assert.ok((await request(`?${setting}`, { method: 'PUT', body })).ok)
  await until('the volumes', async () => (await request('/first', { method: 'PUT', body: 'x' })).ok)
  return request
}

/** Starts a node that has one call in its verified backup. */
async function startNode(name) {
  const keep = [`s3://backups-${name}/notes`, '--keep-key-file', 'keep.key']
  const place = [
    '--id',
    'a',
    '--data',
    name,
    '--cluster-size',
    '1',
    '--listen',
    '127.0.0.1:7001',
    '--http',
    AT,
  ]
  const node = start(CONFLUX, ['node', 'app.js', ...place, '--keep', ...keep], { env: server.variables })
  await until('the first base', () => conflux(0, 'base'))
  await conflux(0, 'perform', 'set', '{"secret":true}')
  await conflux(0, 'base')
  await conflux(0, 'verify', ...keep, '--at', AT)
  return node
}

before(async () => {
  server = await startBucket('127.0.0.1')
  fs.writeFileSync(path.join(directory, 'app.js'), APP)
  fs.writeFileSync(path.join(directory, 'keep.key'), '0123456789abcdef'.repeat(4), { mode: 0o600 })
})

after(endAll)

test('a purge erases the versions that a bucket keeps of deleted objects', async (context) => {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  const request = await createBucket('versioned', { setting: 'versioning', body })
  const node = await startNode('versioned')
  context.after(() => node.stop())
  const versions = async () =>
    (await (await request('?versions&prefix=notes/batches/')).text()).match(/<Version>/g)
  assert.notEqual(await versions(), null)
  assert.match((await conflux(0, 'purge')).stdout, /backups-versioned\/notes: purged/)
  assert.equal(await versions(), null)
})

test('a bucket with Object Lock takes the backup, and holds up a purge', async (context) => {
  const rule = '<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>'
  await createBucket('locked', {
    headers: { 'x-amz-bucket-object-lock-enabled': 'true' },
    setting: 'object-lock',
    body: `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`,
  })
  const node = await startNode('locked')
  context.after(() => node.stop())
  assert.match(
    (await conflux(1, 'purge')).log,
    /backups-locked\/notes: not purged yet: .*cannot erase the version.*Object Lock/,
  )
})
