// Loads `conflux/yjs` with one version of Yjs, and makes random edits.
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'

/** The names under which the lowest and the highest supported version are installed. */
export const VERSIONS = ['yjs-lowest', 'yjs']

/** Resolves with the exports of `conflux/yjs`, and with `Y` and `Awareness` of the same version. */
export async function withYjs(name) {
  const require = createRequire(import.meta.url)
  const contents = `export * from './browser/yjs.js'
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

/** Inserts, deletes or formats text, or changes a tree or a map with nested types. */
export function editAtRandom(Y, doc, random) {
  const below = (count) => Math.floor(random() * count)
  const tree = doc.getXmlFragment('tree')
  const choice = random()
  if (choice < 0.1) {
    const map = doc.getMap('map')
    const key = `key${below(3)}`
    const action = random()
    if (action < 0.2) map.delete(key)
    else if (action < 0.4) map.set(key, new Y.Map([['list', Y.Array.from([below(100)])]]))
    else if (map.get(key) instanceof Y.Map)
      map
        .get(key)
        .get('list')
        ?.push([below(100)])
    else map.set(key, below(100))
  } else if (choice < 0.2) {
    const paragraph = new Y.XmlElement('p')
    paragraph.insert(0, [new Y.XmlText('new')])
    paragraph.setAttribute('id', String(below(100)))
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

/** Returns the undo of the types that `editAtRandom` changes. Each edit is a step of its own. */
export const historyOf = (Y, doc) =>
  new Y.UndoManager([doc.getText('code'), doc.getXmlFragment('tree'), doc.getMap('map')], {
    captureTimeout: 0,
  })

/** Makes an edit, an undo or a redo. */
export function actAtRandom(Y, doc, history, random) {
  const choice = random()
  if (choice < 0.22) history.undo()
  else if (choice < 0.3) history.redo()
  else editAtRandom(Y, doc, random)
}

/** Returns everything that `editAtRandom` changes. */
export const contentOf = (doc) =>
  JSON.stringify([
    doc.getText('code').toDelta(),
    doc.getXmlFragment('tree').toString(),
    Object.entries(doc.getMap('map').toJSON()).toSorted(),
  ])

/** Returns the id of each character, element and value that a document shows. */
export function itemsOf(Y, doc) {
  const items = []
  for (const [client, structs] of doc.store.clients) {
    for (const { deleted, content, id, length } of structs) {
      if (deleted || content instanceof Y.ContentFormat) continue
      // A paste counts as one item for each thousand characters.
      for (let clock = id.clock; clock < id.clock + length; clock++)
        if (clock % 1000 === 0 || content.str?.[clock - id.clock] !== 'p') items.push(`${client}:${clock}`)
    }
  }
  return items.toSorted().join(' ')
}
