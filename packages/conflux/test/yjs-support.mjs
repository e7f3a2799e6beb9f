// Loads `conflux/yjs` with one version of Yjs, and makes random edits.
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'

/** The names under which the lowest and the highest supported version are installed. */
export const VERSIONS = ['yjs-lowest', 'yjs']

/** Resolves with the exports of `conflux/yjs`, and with `Y`, `Awareness` and `RoomCopy` of the same version. */
export async function withYjs(name) {
  const require = createRequire(import.meta.url)
  const contents = `export * from './browser/yjs.js'
    export { RoomCopy } from './browser/yjs/room-copy.js'
    export { Awareness } from 'y-protocols/awareness'
    export * as Y from 'yjs'`
  const resolveDir = fileURLToPath(new URL('..', import.meta.url))
  const { outputFiles } = buildSync({
    stdin: { contents, resolveDir },
    bundle: true,
    format: 'esm',
    alias: { yjs: name },
    write: false,
  })
  // Yjs warns of a second copy, which is deliberate here.
  delete globalThis['__ $YJS$ __']
  const module = await import(
    `data:text/javascript;base64,${Buffer.from(outputFiles[0].contents).toString('base64')}`
  )
  return { ...module, version: require(`${name}/package.json`).version }
}

/** Inserts, deletes or formats text, or changes a tree or a map. */
export function editAtRandom(Y, doc, random) {
  const below = (count) => Math.floor(random() * count)
  const tree = doc.getXmlFragment('tree')
  const choice = random()
  if (choice < 0.1) {
    doc.getMap('map').set(`key${below(3)}`, below(100))
  } else if (choice < 0.2) {
    const paragraph = new Y.XmlElement('p')
    paragraph.insert(0, [new Y.XmlText('new')])
    tree.insert(below(tree.length + 1), [paragraph])
  } else if (choice < 0.25 && tree.length > 0) {
    tree.delete(below(tree.length), 1)
  } else {
    const text =
      (choice < 0.45 && tree.length > 0 && tree.get(below(tree.length)).get(0)) || doc.getText('code')
    const at = below(text.length + 1)
    const length = Math.min(1 + below(4), text.length - at)
    const action = length === 0 ? 0 : random()
    if (action < 0.6) text.insert(at, 'abcdefgh'.slice(below(8)))
    else if (action < 0.8) text.delete(at, length)
    else text.format(at, length, { bold: random() < 0.6 || null })
  }
}
