import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { launch } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

const root = path.join(import.meta.dirname, '..')
const next = path.join(root, 'node_modules', '.bin', 'next')
const options = {
  cwd: root,
  env: { ...process.env, NEXT_TELEMETRY_DISABLED: '1', NODE_TEST_CONTEXT: undefined },
}

/** Starts the built application on a free port until the test ends, and returns its address. */
async function start(t) {
  const server = launch(['start', '--hostname', '127.0.0.1', '--port', '0'], { ...options, program: next })
  t.after(() => server.stop())
  const [, url] = await server.prints(/(http:\/\/127\.0\.0\.1:\d+)\D/)
  return url
}

async function newPage(t) {
  const browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
  t.after(() => browser.close())
  return browser.newPage()
}

const shows = (page, text) =>
  page.waitForFunction((wanted) => document.querySelector('p')?.textContent === wanted, { polling: 20 }, text)

for (const bundler of ['turbopack', 'webpack']) {
  test(`a Next.js application built with ${bundler} renders, hydrates and follows`, async (t) => {
    const build = spawnSync(next, ['build', `--${bundler}`], {
      ...options,
      encoding: 'utf8',
      timeout: 400_000,
    })
    assert.equal(build.status, 0, build.stdout + build.stderr)
    assert.doesNotMatch(build.stdout + build.stderr, /warning/i)

    const url = await start(t)
    const append = async (word) => (await fetch(`${url}/api/words`, { method: 'POST', body: word })).json()
    assert.deepEqual(await append('first'), ['first'])
    assert.match(await (await fetch(url)).text(), /<p>first<\/p>/)

    const page = await newPage(t)
    const errors = []
    page.on('pageerror', (error) => errors.push(error.message))
    await page.goto(url)
    await page.waitForSelector('button:enabled')
    await append('route')
    await shows(page, 'first route')
    await page.click('button')
    await shows(page, 'first route page')
    assert.deepEqual(errors, [])
  })
}
