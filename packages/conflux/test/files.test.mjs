// Tests both stores against one contract. `cargo xtask full --only files` uses a real S3 server.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import http from 'node:http'
import os from 'node:os'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { directoryStore, s3Store, signedLinks } from 'conflux/files'

const KEYS = { accessKeyId: 'key', secretAccessKey: 'secret' }
const secret = 's'.repeat(32)
const bodyOf = (...parts) => ReadableStream.from(parts.map((part) => Buffer.from(part)))
const textOf = async (store, id) => store.read(id).then((body) => body && new Response(body).text())

const follow = (links, link, init) => links.fetch(new Request(`http://localhost${link}`, init))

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
      function send(bytes) {
        const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(request.headers.range)?.map(Number) ?? []
        if (first === undefined) return response.end(bytes)
        if (first >= bytes.length) return refuse(416, 'InvalidRange')
        const part = bytes.subarray(first, last + 1)
        const range = `bytes ${first}-${first + part.length - 1}/${bytes.length}`
        return response.writeHead(206, { 'content-range': range }).end(part)
      }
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
        return objects.has(request.url) ? send(objects.get(request.url)) : refuse(404, 'NoSuchKey')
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

    test('gives the sizes and the ranges that a buffer has', async (t) => {
      const { store } = await open(t)
      assert.deepEqual([await store.size('a'), await store.readRange('a', 0, 1)], [null, null])
      const places = [0, 1, 65_535, 65_536, 65_537, 131_072, 150_000, 150_001]
      for (const size of [0, 1, 65_536, 150_000]) {
        const bytes = Buffer.from(Array.from({ length: size }, (_, nth) => nth % 251))
        await store.write('a', bodyOf(bytes), size)
        assert.equal(await store.size('a'), size)
        for (const start of places) {
          for (const end of places.filter((place) => place > start)) {
            const part = await buffer(await store.readRange('a', start, end))
            assert.ok(part.equals(bytes.subarray(start, end)), `${start} to ${end} of ${size}`)
          }
        }
      }
      for (const range of [[1, 1], [-1, 1], [0, 0.5], [0], ['0', '1']])
        await assert.rejects(store.readRange('a', ...range), { code: 'invalid' })
    })

    test('answers each kind of range in the request for a link', async (t) => {
      const { store } = await open(t)
      const links = signedLinks(store, { secret })
      await store.write('a', bodyOf('0123456789'), 10)
      await store.write('empty', null, 0)
      const whole = [200, null, '0123456789']
      const etag = (await follow(links, links.sign('a'), { method: 'HEAD' })).headers.get('etag')
      const beyond = [416, 'bytes */10', 'The file has 10 bytes.']
      for (const [id, headers, expected] of [
        ['a', {}, whole],
        ['a', { range: 'bytes=0-1' }, [206, 'bytes 0-1/10', '01']],
        ['a', { range: 'bytes=0-' }, [206, 'bytes 0-9/10', '0123456789']],
        ['a', { range: `bytes=9-${'9'.repeat(400)}` }, [206, 'bytes 9-9/10', '9']],
        ['a', { range: 'bytes=-3' }, [206, 'bytes 7-9/10', '789']],
        ['a', { range: 'bytes=-30' }, [206, 'bytes 0-9/10', '0123456789']],
        ['a', { range: 'bytes=10-' }, beyond],
        ['a', { range: 'bytes=-0' }, beyond],
        ['a', { range: 'bytes=3-2' }, whole],
        ['a', { range: 'bytes=0-1,3-4' }, whole],
        ['a', { range: 'lines=0-1' }, whole],
        ['a', { range: 'bytes=0-1', 'if-range': '"other"' }, whole],
        ['a', { range: 'bytes=0-1', 'if-range': `W/${etag}` }, whole],
        ['a', { range: 'bytes=0-1', 'if-range': etag }, [206, 'bytes 0-1/10', '01']],
        ['a', { 'if-none-match': `"other", W/${etag}` }, [304, null, '']],
        ['a', { range: 'bytes=0-1', 'if-match': etag }, [206, 'bytes 0-1/10', '01']],
        ['empty', { 'if-match': etag }, [412, null, 'The file has changed.']],
        ['empty', { 'if-none-match': etag }, [200, null, '']],
        ['empty', {}, [200, null, '']],
        ['empty', { range: 'bytes=0-' }, [416, 'bytes */0', 'The file has 0 bytes.']],
        ['empty', { range: 'bytes=-5' }, [200, null, '']],
        ['missing', {}, [404, null, 'There is no such file.']],
      ]) {
        const response = await follow(links, links.sign(id), { headers })
        const text = await response.text()
        assert.deepEqual(
          [response.status, response.headers.get('content-range'), text],
          expected,
          headers.range,
        )
        if (response.ok) assert.equal(response.headers.get('content-length'), String(text.length))
      }
      const head = await follow(links, links.sign('a'), { method: 'HEAD' })
      assert.deepEqual([head.headers.get('content-length'), head.body], ['10', null])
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
        for (const act of [store.read, store.size, store.remove, store.write])
          await assert.rejects(act(id, bodyOf('x'), 1), { code: 'invalid' })
      }
    })
  })

test("only the owner has access to a directory store's files", async (t) => {
  const before = process.umask(0o022)
  t.after(() => process.umask(before))
  const { store, root } = directory(t)
  await store.write('passport', new Blob(['a scan']).stream(), 6)
  const modes = ['new', 'new/.partial', 'new/passport'].map(
    (name) => fs.statSync(path.join(root, name)).mode & 0o777,
  )
  assert.deepEqual(modes, [0o700, 0o700, 0o600])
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
  // This server ignores ranges.
  assert.equal(await store.size('c'), 5)
  await assert.rejects(store.readRange('c', 1, 3), /has ignored the range/)
})

test('a link opens only what was signed', async (t) => {
  const { store } = directory(t)
  const links = signedLinks(store, { secret })
  for (const id of ['a', 'b']) await store.write(id, bodyOf(id), 1)
  const link = links.sign('a', { type: 'image/png', name: 'cat.png' })
  const statusOf = async (changed, init) => (await follow(links, changed, { method: 'HEAD', ...init })).status
  assert.equal(await statusOf(link), 200)
  for (let place = links.path.length; place < link.length; place++) {
    for (const letter of ['b', '9', '%', '']) {
      const changed = link.slice(0, place) + letter + link.slice(place + 1)
      if (changed !== link) assert.equal(await statusOf(changed), 403, changed)
    }
  }
  const ofOtherStore = signedLinks(store, { secret, path: '/api/other/' }).sign('a')
  assert.equal(await statusOf(ofOtherStore.replace('other', 'links')), 403)
  assert.equal(await statusOf(signedLinks(store, { secret: `${secret}x` }).sign('a')), 403)
  assert.equal(await statusOf(link, { method: 'POST' }), 405)
})

test('a link lasts from three quarters of its time to all of it', async (t) => {
  const { store } = directory(t)
  const links = signedLinks(store, { secret })
  await store.write('a', null, 0)
  let now = 1_800_000_000_000
  t.mock.method(Date, 'now', () => now)
  assert.equal(links.sign('a'), ((now += 600_000), links.sign('a')))
  for (const ttl of [4000, 4001, 7999, 61_234, 3_600_000, 604_800_000]) {
    for (let round = 0; round < 10; round++) {
      const start = (now += 123_457)
      const link = links.sign('a', { ttl })
      now = start + ttl * 0.75
      const { status, headers } = await follow(links, link)
      assert.equal(status, 200)
      assert.ok(Number(/^private, max-age=(\d+)$/.exec(headers.get('cache-control'))[1]) <= ttl / 4000)
      now = start + ttl
      assert.equal(await (await follow(links, link)).text(), 'The link has expired.')
    }
  }
})

test("a file's name and type stay text, and wrong options are refused", async (t) => {
  const { store } = directory(t)
  const links = signedLinks(store, { secret })
  await store.write('a', null, 0)
  const { headers } = await follow(
    links,
    links.sign('a', { type: 'text/html', name: 'é"\r\n;\'\ud83c.html' }),
  )
  assert.equal(
    headers.get('content-disposition'),
    `attachment; filename="_______.html"; filename*=UTF-8''%C3%A9%22%0D%0A%3B%27%EF%BF%BD.html`,
  )
  for (const options of [{ type: 'image/png, text/html' }, { type: 'a/b\r\n' }, { ttl: 60 }, { expires: 1 }])
    assert.throws(() => links.sign('a', options), { code: 'invalid' })
  assert.throws(() => links.sign('../a'), { code: 'invalid' })
  for (const options of [undefined, { secret: 'short' }, { secret, path: '//other.example/' }])
    assert.throws(() => signedLinks(store, options), { code: 'invalid' })
  assert.throws(() => signedLinks({ read: store.read }, { secret }), /readRange/)
})
