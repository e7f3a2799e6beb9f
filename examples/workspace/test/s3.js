// Stores files in a real S3 server. `weed`, of SeaweedFS, must be on the PATH.

import { AwsClient } from 'aws4fetch'
import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { s3Store } from 'conflux/files'
import { freePort, launch, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { startStandIns } from '../dev/stand-ins.ts'
import { createCluster } from './cluster.js'

const KEYS = { accessKeyId: 'workspace', secretAccessKey: 'only for tests', region: 'us-east-1' }
const hashOf = (bytes) => createHash('sha256').update(new Uint8Array(bytes)).digest('hex')

async function startBucket(t) {
  const directory = mkdtempSync(path.join(tmpdir(), 's3-'))
  const config = path.join(directory, 's3.json')
  writeFileSync(
    config,
    JSON.stringify({
      identities: [
        {
          name: 'test',
          credentials: [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }],
          actions: ['Admin'],
        },
      ],
    }),
  )
  const ports = {}
  for (const part of ['master', 'volume', 'filer', 's3'])
    for (const name of [`${part}.port`, `${part}.port.grpc`]) ports[name] = await freePort()
  const args = [
    'server',
    '-s3',
    `-dir=${directory}`,
    `-s3.config=${config}`,
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-master.volumeSizeLimitMB=200',
    '-volume.max=20',
    ...Object.entries(ports).map(([name, port]) => `-${name}=${port}`),
  ]
  const weed = launch(args, { program: 'weed', cwd: directory })
  t.after(() => weed.stop().then(() => rmSync(directory, { recursive: true })))
  const url = `http://127.0.0.1:${ports['s3.port']}/files`
  const s3 = new AwsClient({ ...KEYS, service: 's3', retries: 0 })
  await weed.until('the bucket', () =>
    s3.fetch(url, { method: 'PUT' }).then(
      (response) => response.ok,
      () => false,
    ),
  )
  // SeaweedFS creates a bucket's volumes at its first object, and can fail a large one meanwhile.
  await weed.until('the volumes', () =>
    s3.fetch(`${url}/first`, { method: 'PUT', body: 'x' }).then((response) => response.ok),
  )
  return url
}

test('an image passes through a bucket from one node to another, and is removed with its account', async (t) => {
  const bucket = await startBucket(t)
  const store = s3Store(bucket, KEYS)
  await assert.rejects(s3Store(bucket, { ...KEYS, secretAccessKey: 'wrong' }).read('any'), /403/)
  const broken = new ReadableStream({
    start: (it) => it.enqueue(new Uint8Array(100_000)),
    pull: (it) => it.error(new Error('offline')),
  })
  await assert.rejects(store.write('broken', broken, 200_000))
  assert.equal(await store.read('broken'), null)

  let mail
  const standIns = await startStandIns({
    webhook: () => '',
    onMail: (sent) => {
      mail = sent
    },
  })
  t.after(standIns.close)
  const cluster = await createCluster(
    Object.assign(
      {
        FILES_DIRECTORY: '',
        S3_BUCKET_URL: bucket,
        S3_KEY_ID: KEYS.accessKeyId,
        S3_SECRET: KEYS.secretAccessKey,
      },
      ...standIns.settings,
    ),
  )
  t.after(cluster.stop)
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const [a, b] = cluster.nodes
  const post = (route, cookie = '', more = {}) =>
    fetch(`${a.site}/api/auth/${route}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', origin: a.site, cookie },
      body: JSON.stringify({ name: 'anna', email: 'anna@example.com', password: 'correct horse', ...more }),
    })
  await post('sign-up/email')
  await post('request-password-reset')
  await post('reset-password', '', {
    token: (await until('the mail', () => mail)).text.match(/reset-password\/(\w+)/)[1],
    newPassword: 'correct horse',
  })
  const cookie = (await post('sign-in/email')).headers.getSetCookie()[0].split(';')[0]
  const { token } = await (await fetch(`${a.site}/api/auth/token`, { headers: { cookie } })).json()
  const client = connect(a.site, { token, WebSocket })
  t.after(() => client.close())
  await client.room('workspace/acme').perform('create', ['Acme'])

  const upload = (body) =>
    client.fetch('/api/files/acme', { method: 'POST', body, headers: { 'content-type': 'image/png' } })
  const image = randomBytes(50_000_000)
  const { id } = await (await upload(image)).json()
  await client.room('workspace/acme').perform('post', ['#general', '', id])
  client.close()
  await a.kill()
  await cluster.leader()
  assert.equal(
    hashOf(await (await fetch(`${b.site}/api/files/acme/${id}`, { headers: { cookie } })).arrayBuffer()),
    hashOf(image),
  )
  assert.equal((await fetch(`${b.site}/api/files/acme/${id}`)).status, 401)
  assert.equal((await fetch(`${bucket}/${id}`)).status, 403)

  assert.deepEqual([await store.size(id), await store.size('missing')], [image.length, null])
  const part = await new Response(await store.readRange(id, 49_999_000, 60_000_000)).arrayBuffer()
  assert.equal(hashOf(part), hashOf(image.subarray(49_999_000)))
  await store.write('empty', null, 0)
  assert.equal(await store.size('empty'), 0)

  await a.start()
  assert.equal((await post('delete-user', cookie)).status, 200)
  await until('the removal', () => store.read(id).then((body) => body?.cancel().then(() => false) ?? true))
})
