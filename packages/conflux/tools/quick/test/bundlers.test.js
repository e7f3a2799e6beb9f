import assert from 'node:assert/strict'
import fs from 'node:fs'
import { createRequire } from 'node:module'
import os from 'node:os'
import path from 'node:path'
import { after, test } from 'node:test'
import { promisify } from 'node:util'
import esbuild from 'esbuild'
import webpack from 'webpack'
import { root, run, serve, words } from './support.js'

// Inside the project, so that a bundle finds the packages that it leaves external.
const output = fs.mkdtempSync(path.join(root, 'dist-'))
after(() => fs.rmSync(output, { recursive: true }))

/** Returns the path of the bundle, and webpack's warnings. */
async function bundleWithWebpack(entry, filename, config) {
  const stats = await promisify(webpack)({
    mode: 'production',
    entry: path.join(root, 'bundles', entry),
    output: { path: output, filename, library: { type: 'commonjs2' } },
    optimization: { minimize: false },
    ...config,
  })
  const { errors, warnings } = stats.toJson({ all: false, errors: true, warnings: true })
  assert.deepEqual(
    errors.map(({ message }) => message),
    [],
  )
  return { file: path.join(output, filename), warnings: warnings.map(({ message }) => message) }
}

for (const entry of ['page.js', 'page.cjs']) {
  test(`webpack bundles ${entry} for browsers, and its store performs`, async (t) => {
    const { file, warnings } = await bundleWithWebpack(entry, `${entry}.cjs`, { target: 'web' })
    assert.deepEqual(warnings, [])
    assert.ok(!fs.readFileSync(file, 'utf8').includes('file:///'), 'the bundle has a path of this machine')
    const { connect, useConflux } = createRequire(import.meta.url)(file)
    assert.equal(typeof useConflux, 'function')
    const { url, token } = await serve(t, words)
    const store = connect(url, { ...words, token })
    try {
      await store.perform('append', ['foo'])
      assert.deepEqual(store.getState(), ['foo'])
    } finally {
      await store.close()
    }
  })
}

test('a bundler drops an unused client, and keeps the import of the zones', async () => {
  const { outputFiles, warnings } = await esbuild.build({
    stdin: {
      contents: "import { connect } from 'conflux/client'\nimport 'conflux/zones'",
      resolveDir: root,
    },
    bundle: true,
    format: 'esm',
    write: false,
  })
  // esbuild warns of an import that it ignores.
  assert.deepEqual([outputFiles[0].text.length, warnings], [0, []])
})

const SERVER_BUNDLERS = {
  async webpack(filename, external) {
    return (await bundleWithWebpack('server.cjs', filename, { target: 'node', externals: external })).file
  },
  async esbuild(filename, external) {
    const outfile = path.join(output, filename)
    await esbuild.build({
      entryPoints: [path.join(root, 'bundles', 'server.cjs')],
      bundle: true,
      platform: 'node',
      outfile,
      external,
    })
    return outfile
  },
}

for (const [name, bundle] of Object.entries(SERVER_BUNDLERS)) {
  test(`a server bundled by ${name} runs with conflux external`, async () => {
    assert.deepEqual(run(process.execPath, [await bundle(`${name}-external.cjs`, ['conflux'])]), {
      status: 0,
      output: 'sum: 2\n',
    })
  })

  test(`a server bundled whole by ${name} says to keep conflux external`, async (t) => {
    // Inside the project, the bundle would still find the package of the platform.
    const deployed = path.join(os.tmpdir(), `conflux-${process.pid}-${name}.cjs`)
    fs.copyFileSync(await bundle(`${name}-whole.cjs`, []), deployed)
    t.after(() => fs.rmSync(deployed))
    const result = run(process.execPath, [deployed])
    assert.equal(result.status, 1)
    assert.match(result.output, /^Error: conflux: .*Keep conflux external/m)
  })
}
