import { execSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { launch } from 'conflux/testing'
import { launch as launchBrowser } from 'puppeteer-core'

const ROOT = path.join(import.meta.dirname, '..')

/** The file from which this project has installed conflux. */
export const TGZ = path.resolve(
  ROOT,
  JSON.parse(fs.readFileSync(path.join(ROOT, 'package.json'))).dependencies.conflux.slice('file:'.length),
)

export const guide = (name) =>
  fs.readFileSync(path.join(ROOT, 'node_modules/conflux/docs/guide', name), 'utf8')

export const blockOf = (page, language, nth = 0) => page.split(`\`\`\`${language}\n`)[nth + 1].split('```')[0]

/** A user's shell has none of the variables that `npm test` and the test runner set. */
const ENV = {
  ...Object.fromEntries(
    Object.keys(process.env)
      .filter((name) =>
        /^npm_(?:command|lifecycle|package|config_(?:local_prefix|user_agent|loglevel))|^NODE_TEST/.test(
          name,
        ),
      )
      .map((name) => [name, undefined]),
  ),
  NEXT_TELEMETRY_DISABLED: '1',
}

/** Returns a folder beside this project, where the package finds its binaries. */
export function newFolder(t) {
  const folder = fs.mkdtempSync(path.join(ROOT, '..', 'project-'))
  const programs = []
  t.after(async () => {
    await Promise.all(programs.map((program) => program.stop()))
    fs.rmSync(folder, { recursive: true })
  })
  return {
    at: (name) => path.join(folder, name),
    read: (name) => fs.readFileSync(path.join(folder, name), 'utf8'),
    write(files) {
      for (const [name, content] of Object.entries(files)) {
        fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
        fs.writeFileSync(
          path.join(folder, name),
          typeof content === 'string' ? content : JSON.stringify(content),
        )
      }
    },
    run: (line, place = '.', env = {}) =>
      execSync(line, {
        cwd: path.join(folder, place),
        env: { ...process.env, ...ENV, ...env },
        encoding: 'utf8',
      }),
    start(line, place = '.', env = {}) {
      const program = launch(['-c', line], {
        program: 'sh',
        cwd: path.join(folder, place),
        env: { ...ENV, ...env },
        group: true,
      })
      programs.push(program)
      return program
    },
  }
}

/** Adds the scripts that `conflux init` has printed to a package.json, with other ports. */
export function addScripts(folder, file, printed, { users, origin = 'http://localhost:3000' }) {
  const lines = printed.match(/^ +".*$/gm).join('')
  const scripts = JSON.parse(
    `{${lines.replace('127.0.0.1:4000', `${users} --devtools off`).replace('http://localhost:3000', origin)}}`,
  )
  const manifest = JSON.parse(folder.read(file))
  folder.write({ [file]: { ...manifest, scripts: { ...manifest.scripts, ...scripts } } })
}

export async function openBrowser(t) {
  const browser = await launchBrowser({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
  t.after(() => browser.close())
  const errors = []
  async function open(url) {
    const page = await (await browser.createBrowserContext()).newPage()
    page.on('pageerror', (error) => errors.push(String(error)))
    await page.goto(url)
    return page
  }
  return { open, errors }
}

export const textOf = (page, selector) =>
  page.evaluate((where) => document.querySelector(where)?.textContent, selector)
