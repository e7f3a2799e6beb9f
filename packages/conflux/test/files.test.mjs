// Tests both stores against one contract. `cargo xtask full --only files` uses a real S3 server.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import http from 'node:http'
import os from 'node:os'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { directoryStore, s3Store } from 'conflux/files'
import { blockOf, manualPage } from './programs.mjs'

const KEYS = { accessKeyId: 'key', secretAccessKey: 'secret' }
const bodyOf = (...parts) => ReadableStream.from(parts.map((part) => Buffer.from(part)))
const textOf = async (store, id) => store.read(id).then((body) => body && new Response(body).text())

function directory(t) {
  const root = fs.mkdtempSync(path.join(os.tmpdir(), 'files-'))
  t.after(() => fs.rmSync(root, { recursive: true }))
  const names = () =>
    fs.readdirSync(root, { recursive: true }).filter((name) => fs.statSync(path.join(root, name)).isFile())
  return { store: directoryStore(path.join(root, 'new')), root, count: () => names().length }
}

/** A bucket in memory. It answers with the statuses in `errors` first, and closes the connection for 0. */
async function bucket(t) {
  const objects = new Map()
  const errors = []
  const server = http
    .createServer(async (request, response) => {
      const refuse = (status, code) =>
        response
          .writeHead(status)
          .end(`<Error><Code>${code}</Code><Message>No.</Message><Token>private</Token></Error>`)
      const body = await buffer(request).catch(() => null)
      if (!body || errors[0] === 0) return errors.splice(0, 1) && request.socket.destroy()
      if (errors.length > 0) return refuse(errors.shift(), 'Planted')
      if (
        !request.url.startsWith('/bucket/prefix/') ||
        !request.headers.authorization?.includes('/us-east-1/s3/')
      )
        return refuse(404, 'NoSuchBucket')
      if (request.method === 'PUT' && !request.headers['content-length'])
        return refuse(411, 'MissingContentLength')
      if (request.method === 'GET')
        return objects.has(request.url) ? response.end(objects.get(request.url)) : refuse(404, 'NoSuchKey')
      if (request.method === 'PUT') objects.set(request.url, body)
      else objects.delete(request.url)
      return response.end()
    })
    .listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const origin = `http://127.0.0.1:${server.address().port}`
  return { store: s3Store(`${origin}/bucket/prefix/`, KEYS), origin, errors, count: () => objects.size }
}

for (const open of [directory, bucket])
  describe(`a ${open.name}`, () => {
    test('stores, replaces and removes files', async (t) => {
      const { store, count } = await open(t)
      await store.remove('a.png')
      assert.equal(await store.read('a.png'), null)
      for (const parts of [['one', '', 'two', ''], [], ['three']]) {
        await store.write('a.png', bodyOf(...parts), parts.join('').length)
        assert.equal(await textOf(store, 'a.png'), parts.join(''))
      }
      await Promise.all(['x', 'y'].map((letter) => store.write('b', bodyOf(...letter.repeat(200)), 200)))
      assert.match(await textOf(store, 'b'), /^(x{200}|y{200})$/)
      await Promise.all(['a.png', 'b'].map(store.remove))
      assert.deepEqual([await store.read('a.png'), count()], [null, 0])
    })

    test('keeps the old file if a body breaks off or has another length', async (t) => {
      const { store, count } = await open(t)
      await store.write('a', bodyOf('old'), 3)
      for (const [parts, bytes] of [
        [['ne'], 3],
        [['new', 'er'], 3],
        [['newer'], 3],
        [['n'], 0],
        [['new'], NaN],
      ]) {
        await assert.rejects(store.write('a', bodyOf(...parts), bytes), { code: 'invalid' })
      }
      await assert.rejects(store.write('a', 'new', 3), /must be a ReadableStream/)
      await assert.rejects(
        store.write(
          'a',
          new ReadableStream({
            start: (it) => it.enqueue(Buffer.from('n')),
            pull: (it) => it.error(new Error('offline')),
          }),
          3,
        ),
        /offline/,
      )
      assert.deepEqual([await textOf(store, 'a'), count()], ['old', 1])
    })

    test('lets a reader cancel at any time', async (t) => {
      const { store } = await open(t)
      await store.write('a', bodyOf('x'.repeat(300_000)), 300_000)
      for (let nth = 0; nth < 18; nth += 1) {
        const reader = (await store.read('a')).getReader()
        await new Promise((resolve) => {
          setTimeout(resolve, nth % 4)
        })
        for (let read = 0; read < nth % 6; read += 1) await reader.read()
        await reader.cancel()
      }
      assert.equal(await textOf(store, 'a'), 'x'.repeat(300_000))
    })

    test('refuses an id that could name another file', async (t) => {
      const { store } = await open(t)
      for (const id of [
        '',
        '.',
        '..',
        '../a',
        'a/b',
        'a\\b',
        'a.',
        '.partial',
        'a?acl',
        'a%2f',
        'a\n',
        'é',
        'a'.repeat(201),
        7,
        undefined,
      ]) {
        for (const act of [store.read, store.remove, store.write])
          await assert.rejects(act(id, bodyOf('x'), 1), { code: 'invalid' })
      }
    })
  })

test('remove deletes what an unfinished write has stored', async (t) => {
  const { store, count } = directory(t)
  let input
  const written = assert.rejects(
    store.write(
      'a',
      new ReadableStream({
        start: (it) => {
          input = it
        },
      }),
      1,
    ),
  )
  while (count() === 0) await new Promise(setImmediate)
  await store.remove('a')
  input.enqueue(Buffer.from('x'))
  input.close()
  await written
  assert.equal(count(), 0)
})

test('transient errors of S3 are repeated, and others are named', async (t) => {
  const { store, errors, origin } = await bucket(t)
  errors.push(503, 0)
  assert.equal(await store.read('a'), null)
  errors.push(503)
  await assert.rejects(store.write('a', bodyOf('x'), 1), {
    message: 'S3 answered PUT of a with 503 Planted: No.',
  })
  await assert.rejects(s3Store(`${origin}/other`, KEYS).read('a'), /404 NoSuchBucket/)
  assert.throws(() => s3Store('s3://bucket', KEYS), /takes the URL of a bucket/)
  assert.throws(() => s3Store(origin, { accessKeyId: 'key' }), /"secretAccessKey" is required/)
  assert.throws(() => s3Store(origin, { ...KEYS, bucket: 'b' }), /"bucket" is not an option/)
})

test('a plus in the prefix is escaped, and an unanswered download is repeated', async (t) => {
  const paths = []
  const server = http.createServer(
    (request, response) => paths.push(request.url) > 1 && response.end('whole'),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const store = s3Store(`http://127.0.0.1:${server.address().port}/bucket/a+b`, KEYS)
  assert.equal(await textOf(store, 'c'), 'whole')
  assert.deepEqual(new Set(paths), new Set(['/bucket/a%2Bb/c']))
})

test("the guide's functions upload and download", async (t) => {
  const source = blockOf(manualPage('guide/files.md'), 'js')
    .replace('conflux/files', import.meta.resolve('conflux/files'))
    .replace("'uploads'", JSON.stringify(directory(t).root))
  const { upload, download } = await import(`data:text/javascript,${encodeURIComponent(source)}`)
  const post = (body, headers) => upload(new Request('http://localhost', { method: 'POST', body, headers }))
  for (const body of ['text', null]) {
    const { id } = await (await post(body, { 'content-length': String(body?.length ?? 0) })).json()
    assert.equal(await (await download(id)).text(), body ?? '')
  }
  assert.deepEqual([(await post('text')).status, (await download('none')).status], [411, 404])
})
