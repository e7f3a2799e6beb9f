'use strict'
// Runs Pkg Stats against a real registry, Verdaccio, which lets only its users read. npm itself publishes the packages.
// Verdaccio does not count downloads, so the mock registry does that.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const https = require('node:https')
const net = require('node:net')
const path = require('node:path')
const { after, before, test } = require('node:test')
const { runServer } = require('verdaccio')
const programs = require('./programs.js')

const USER = 'alice'
const PASSWORD = 'a pass:word'
const PATIENCE = { timeout: 60_000, interval: 100 }

/** The addresses of Verdaccio, without and with TLS. */
let registry = ''
let secureRegistry = ''
let downloads = ''
let certificates = ''
let token = ''

/** @param {string} text */
const base64 = (text) => Buffer.from(text).toString('base64')

/** Returns the line of `.npmrc` that applies a setting to one registry. @param {string} address @param {string} setting */
const only = (address, setting) => `//${new URL(address).host}/:${setting}`

/** Returns the lines of `.npmrc` after `npm login`. @param {string} address */
const signedIn = (address) => [`registry=${address}`, only(address, `_authToken=${token}`)]

async function startVerdaccio() {
  const home = programs.directoryWith()
  const server = await runServer(
    /** @type {any} */ ({
      configPath: path.join(home, 'config.yaml'),
      storage: path.join(home, 'storage'),
      auth: { htpasswd: { file: path.join(home, 'htpasswd') } },
      uplinks: {},
      packages: {
        '**': { access: '$authenticated', publish: '$authenticated', unpublish: '$authenticated' },
      },
      web: { enable: false },
      log: { type: 'stdout', level: 'fatal' },
    }),
  )
  registry = `http://127.0.0.1:${await programs.listen(server)}`

  const read = (/** @type {string} */ name) => fs.readFileSync(path.join(certificates, name))
  const secure = https.createServer({ cert: read('localhost.pem'), key: read('localhost-key.pem') })
  secure.on('request', (request, response) => server.emit('request', request, response))
  secureRegistry = `https://localhost:${await programs.listen(secure)}`

  const answer = await fetch(`${registry}/-/user/org.couchdb.user:${USER}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ name: USER, password: PASSWORD }),
  })
  assert.equal(answer.status, 201)
  token = (await answer.json()).token
}

/** @param {string[]} args @param {Record<string, string>} files */
function npm(args, files = {}) {
  const home = programs.directoryWith({ ...files, '.npmrc': signedIn(registry).join('\n') })
  return programs.run(home, 'npm', [...args, '--registry', registry, '--no-update-notifier'])
}

/** @param {string} name @param {string} version */
function publish(name, version, fields = {}) {
  const manifest = { name, version, description: `The gadget ${name}`, license: 'MIT', ...fields }
  const readme = `# Manual\n\nThis is the *manual* of ${version}.`
  return npm(['publish'], { 'package.json': JSON.stringify(manifest), 'README.md': readme })
}

before(async () => {
  certificates = await programs.createCertificates(['a', 'b', 'c', 'localhost'])
  downloads = (await programs.startMockRegistry()).address
  await startVerdaccio()
  await Promise.all([
    publish('widget', '1.0.0')
      .then(() => publish('widget', '2.0.0', { dependencies: { '@corp/tool': '^1.0.0' } }))
      .then(() => publish('widget', '3.0.0'))
      .then(() => npm(['deprecate', 'widget@1', 'Use version 2']))
      .then(() => npm(['unpublish', 'widget@3.0.0'])),
    publish('@corp/tool', '1.0.0'),
    publish('mistake', '1.0.0').then(() => npm(['unpublish', 'mistake', '--force'])),
  ])
})

after(programs.cleanUp)

/** @param {import('node:test').TestContext} t @param {string[]} npmrc @param {string[]} [args] */
async function startSite(t, npmrc, args) {
  const site = await programs.startSite({ npmrc, downloads, args })
  t.after(site.kill)
  return site
}

/**
 * Loads a page until its text has all patterns, because a page does not wait long for a slow registry.
 * @param {import('node:test').TestContext} t @param {string} address @param {number} status @param {RegExp[]} patterns
 */
function shows(t, address, status, ...patterns) {
  return t.waitFor(async () => {
    const answer = await fetch(address)
    const text = (await answer.text()).replaceAll(/<[^>]*>/g, ' ').replaceAll(/\s+/g, ' ')
    assert.equal(answer.status, status, text)
    for (const pattern of patterns) assert.match(text, pattern)
    return text
  }, PATIENCE)
}

/** @param {import('node:test').TestContext} t @param {{ address: string }} site */
const showsWidget = (t, site) => shows(t, `${site.address}/pkg:widget`, 200, /The gadget widget/)

test('pages show what npm has published, deprecated and unpublished', async (t) => {
  const { address } = await startSite(t, signedIn(registry))
  const facts = [/2\.0\.0 published on \d/, /License MIT/, /Dependencies @corp\/tool \^1\.0\.0/, /2 versions/]
  const latest = await shows(t, `${address}/pkg:widget`, 200, ...facts)
  assert.doesNotMatch(latest, /Deprecated|Versions.* 3\.0\.0 .*Badge/)
  await shows(t, `${address}/pkg:widget@1`, 200, /1\.0\.0 published on \d/, /Deprecated: Use version 2/)
  await shows(t, `${address}/pkg:@corp/tool`, 200, /This is the manual of 1\.0\.0/, /downloads are unknown/)
  await shows(t, `${address}/pkg:widget@3.0.0`, 404)
  await shows(t, `${address}/pkg:mistake`, 404)
})

test('the search finds scoped and unscoped packages', async (t) => {
  const { address } = await startSite(t, signedIn(registry))
  await shows(t, `${address}/search?q=widget`, 200, /1 package for/, /widget 2\.0\.0/, /The gadget widget/)
  await shows(t, `${address}/search?q=tool`, 200, /1 package for/, /The gadget @corp\/tool/)
  await shows(t, `${address}/search?q=mistake`, 200, /Nothing fits/)
})

test('a user and a password work in both forms of .npmrc', async (t) => {
  for (const settings of [
    [`_auth=${base64(`${USER}:${PASSWORD}`)}`],
    [`username=${USER}`, `_password=${base64(PASSWORD)}`],
  ]) {
    const credentials = settings.map((setting) => only(registry, setting))
    await showsWidget(t, await startSite(t, [`registry=${registry}`, ...credentials]))
  }
})

test('a missing or wrong token gets advice about .npmrc', async (t) => {
  for (const credentials of [[], [only(registry, '_authToken=wrong')]]) {
    const { address } = await startSite(t, [`registry=${registry}`, ...credentials])
    await shows(t, `${address}/pkg:widget`, 503, /401/, /\.npmrc may have no token for it, or an expired one/)
  }
})

test('a scope uses its own registry and token', async (t) => {
  const npmrc = [`registry=${downloads}`, `@corp:registry=${registry}`, only(registry, `_authToken=${token}`)]
  const { address } = await startSite(t, npmrc)
  await shows(t, `${address}/pkg:@corp/tool`, 200, /The gadget @corp\/tool/)
  await shows(t, `${address}/pkg:widget`, 404)
})

test('HTTPS with a private authority needs cafile', async (t) => {
  await showsWidget(t, await startSite(t, [...signedIn(secureRegistry), `cafile=${certificates}/ca.pem`]))
  const { address } = await startSite(t, signedIn(secureRegistry))
  await shows(t, `${address}/pkg:widget`, 503, /certificate/, /cafile/)
})

/**
 * Starts a forward proxy, which records the destinations that it admits.
 * @param {import('node:test').TestContext} t @param {string} [login] The `USER:PASSWORD` that it requires.
 */
async function startProxy(t, login) {
  const { Server } = await import('proxy-chain')
  const destinations = new Set()
  const proxy = new Server({
    host: '127.0.0.1',
    port: 0,
    prepareRequestFunction({ username, password, hostname, port }) {
      if (login && login !== `${username}:${password}`) return { requestAuthentication: true }
      destinations.add(`${hostname}:${port}`)
      return {}
    },
  })
  await proxy.listen()
  t.after(() => proxy.close(true))
  return { host: `127.0.0.1:${proxy.port}`, destinations }
}

/** @param {string[]} addresses */
const hosts = (...addresses) => new Set(addresses.map((address) => new URL(address).host))

test('requests for packages and downloads pass the proxy', async (t) => {
  const proxy = await startProxy(t)
  await showsWidget(t, await startSite(t, [...signedIn(registry), `proxy=http://${proxy.host}`]))
  await t.waitFor(() => assert.deepEqual(proxy.destinations, hosts(registry, downloads)), PATIENCE)
})

test('a proxy gets its password, and tunnels HTTPS', async (t) => {
  const proxy = await startProxy(t, 'bob:secret')
  const npmrc = [...signedIn(secureRegistry), `cafile=${certificates}/ca.pem`]
  const refused = await startSite(t, [...npmrc, `https-proxy=http://bob:mistyped@${proxy.host}`])
  assert.doesNotMatch(
    await shows(t, `${refused.address}/pkg:widget`, 503, /407/, /check the proxy/),
    /mistyped/,
  )
  assert.deepEqual(proxy.destinations, hosts())

  await showsWidget(t, await startSite(t, [...npmrc, `https-proxy=http://bob:secret@${proxy.host}`]))
  await t.waitFor(() => assert.deepEqual(proxy.destinations, hosts(secureRegistry, downloads)), PATIENCE)
})

test("a proxy's password is percent-decoded, as npm does", async (t) => {
  const proxy = await startProxy(t, 'bob:p@ss/word')
  await showsWidget(
    t,
    await startSite(t, [...signedIn(registry), `proxy=http://bob:p%40ss%2Fword@${proxy.host}`]),
  )
})

test('noproxy exempts only the hosts that it names', async (t) => {
  const proxy = await startProxy(t)
  const npmrc = [...signedIn(secureRegistry), `cafile=${certificates}/ca.pem`]
  await showsWidget(t, await startSite(t, [...npmrc, `proxy=http://${proxy.host}`, 'noproxy=localhost']))
  await t.waitFor(() => assert.deepEqual(proxy.destinations, hosts(downloads)), PATIENCE)
})

/** Returns a free address. Outgoing connections use 127.0.0.1, so they cannot take it meanwhile. @param {number} nth */
async function clusterAddress(nth) {
  const host = `127.0.0.${nth + 2}`
  await using server = net.createServer()
  return `${host}:${await programs.listen(server, host)}`
}

test('a cluster with TLS shares its data and survives losing a node', async (t) => {
  const ids = ['a', 'b', 'c']
  const peers = await Promise.all(ids.map(async (id, nth) => `${id}=${await clusterAddress(nth)}`))
  /** @param {string} id */
  const startNode = (id) =>
    startSite(t, signedIn(registry), [
      `--id=${id}`,
      `--peers=${peers.join(',')}`,
      `--tls-cert=${certificates}/${id}.pem`,
      `--tls-key=${certificates}/${id}-key.pem`,
      `--tls-ca=${certificates}/ca.pem`,
    ])
  /** @param {{ address: string }} node @param {Record<string, string>} fields */
  const watch = (node, fields) =>
    t.waitFor(async () => {
      const body = new URLSearchParams(fields)
      const answer = await fetch(`${node.address}/watch`, { method: 'POST', redirect: 'manual', body })
      assert.equal(answer.status, 303)
      return path.basename(answer.headers.get('location') ?? '')
    }, PATIENCE)

  const [a, b, c] = await Promise.all(ids.map(startNode))
  await publish('shared', '1.0.0')
  const list = await watch(a, { package: 'shared' })
  // From now on, the other nodes can know the package only from the cluster.
  await npm(['unpublish', 'shared', '--force'])
  await a.kill()

  assert.equal(await watch(b, { package: '@corp/tool', list }), list)
  for (const node of [b, c]) {
    await shows(t, `${node.address}/watch/${list}`, 200, /The gadget shared/, /The gadget @corp\/tool/)
  }
})
