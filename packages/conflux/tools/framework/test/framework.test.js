import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { launch } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

const root = path.join(import.meta.dirname, '..')

test('React Router renders, streams, hydrates and posts through a node', async (t) => {
  const args = [
    'dev',
    'container.js',
    '--nodes',
    '1',
    '--devtools',
    'off',
    '--users',
    '127.0.0.1:0',
    '--server',
    'server.js',
    '--www',
    'build/client',
  ]
  const node = launch(args, { cwd: root, env: { NODE_ENV: 'production', NODE_TEST_CONTEXT: undefined } })
  t.after(() => node.stop('SIGTERM'))
  await node.prints(/server\.js serves|cannot be loaded/)
  assert.doesNotMatch(node.log, /cannot be loaded/)
  const [, url] = await node.prints(/serves users at (\S+),/)

  const posted = await fetch(`${url}/?index`, {
    method: 'POST',
    body: new URLSearchParams({ word: 'first' }),
    redirect: 'manual',
  })
  assert.deepEqual(
    [posted.status, posted.headers.get('location'), posted.headers.getSetCookie()],
    [302, '/', ['posted=1']],
  )
  assert.match(await (await fetch(url)).text(), /<p>first<\/p>[^]*<i>streamed<\/i>/)
  assert.deepEqual(
    [(await fetch(`${url}/missing`)).status, (await fetch(url, { method: 'HEAD' })).status],
    [404, 200],
  )

  const browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
  t.after(() => browser.close())
  const page = await browser.newPage()
  const errors = []
  page.on('pageerror', (error) => errors.push(error.message))
  await page.goto(url)
  await (await page.waitForSelector('button:enabled')).click()
  await page.waitForFunction(
    () => document.querySelector('p')?.textContent === 'first page' && document.querySelector('i') !== null,
  )
  assert.deepEqual(errors, [])
  assert.doesNotMatch(node.log, /is down|failed:/)
})
