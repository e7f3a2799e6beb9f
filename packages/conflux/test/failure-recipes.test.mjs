// Runs the manual's recipes for Sentry and OpenTelemetry, with their official SDKs, against receivers on loopback.
import assert from 'node:assert/strict'
import http from 'node:http'
import { text } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const APP = `export const rooms = true, initialState = {}, views = { none: () => null }
export const mutations = {
  buy({ state }) { state.cart.count += 1 },
}`

const recipe = (heading) => blockOf(manualPage('reference/failures.md').split(`### ${heading}\n`)[1], 'ts')

/** Makes a call fail, and ends the node at once. Returns the failure's id, its caller, and the body that has the id. */
async function deliver(t, heading, packages, variablesOf) {
  const programs = new Programs(t, { 'app.js': APP, 'server.ts': recipe(heading) })
  programs.link(...packages)
  const bodies = []
  const port = await programs.listen(
    http.createServer(async (request, response) => {
      bodies.push(await text(request))
      response.end('{}')
    }),
  )
  const node = await programs.node(['--server', 'server.ts', '--guests'], {
    ...BY_NODE,
    ...variablesOf(`127.0.0.1:${port}`),
  })
  await programs.until(() => node.log.includes('passes failures to onFailure'))
  const client = programs.connect(node.users)
  const { id } = await client
    .room('shop')
    .perform('buy')
    .catch((error) => error)
  const { caller } = client
  assert.match(id, /^[\da-f]{16}$/)
  client.close()
  node.kill('SIGTERM')
  await programs.until(() => bodies.some((body) => body.includes(id)))
  return { id, caller, body: bodies.find((body) => body.includes(id)) }
}

describe('the recipes for onFailure', { concurrency: true }, () => {
  test('Sentry gets the id, the user, the room and the frames', async (t) => {
    const { id, caller, body } = await deliver(t, 'Sentry', ['@sentry/node'], (address) => ({
      SENTRY_DSN: `http://key@${address}/1`,
    }))
    const { tags, user, exception } = JSON.parse(body.split('\n')[2])
    assert.deepEqual([tags.failure, tags.room, tags.function, user.id], [id, 'shop', 'buy', caller])
    const [{ type, stacktrace }] = exception.values
    const frame = stacktrace.frames.at(-1)
    assert.deepEqual([type, frame.filename, frame.lineno, frame.in_app], ['TypeError', './app.js', 3, true])
  })

  test('OpenTelemetry gets the id, the user, the room and the stack', async (t) => {
    const packages = ['@opentelemetry/api', '@opentelemetry/sdk-node']
    const { id, caller, body } = await deliver(t, 'OpenTelemetry', packages, (address) => ({
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://${address}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
      OTEL_SERVICE_NAME: 'shop',
    }))
    const { logRecords } = JSON.parse(body).resourceLogs[0].scopeLogs[0]
    const attributes = logRecords
      .map((record) =>
        Object.fromEntries(record.attributes.map(({ key, value }) => [key, value.stringValue])),
      )
      .find((it) => it['conflux.failure'] === id)
    assert.deepEqual([attributes['enduser.id'], attributes['conflux.room']], [caller, 'shop'])
    assert.match(attributes['exception.stacktrace'], /^TypeError: .*\n {4}at .*app\.js:3:/)
  })
})
