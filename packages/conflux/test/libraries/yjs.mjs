import * as Y from 'yjs'
import { needsMutation } from './support/cases.mjs'

/** The document has the text "Héllo". The update of another client appends " world". */
export const initialState = { document: 'AQEBAAQBBHRleHQGSMOpbGxvAA==', update: 'AQECAIQBBAYgd29ybGQA' }

const bytesOf = (text) => Uint8Array.from(atob(text), (character) => character.codePointAt(0))
const textOf = (bytes) => btoa(String.fromCodePoint(...bytes))

function loaded(state) {
  const doc = new Y.Doc()
  Y.applyUpdate(doc, bytesOf(state.document))
  return doc
}

const DOC = '`new Y.Doc()` of Yjs'

export const cases = {
  mergeUpdates(state) {
    state.document = textOf(Y.mergeUpdates([state.document, state.update].map(bytesOf)))
  },
  diffUpdate(state) {
    const known = Y.encodeStateVectorFromUpdate(bytesOf(state.document))
    const merged = Y.mergeUpdates([state.document, state.update].map(bytesOf))
    state.missing = textOf(Y.diffUpdate(merged, known))
  },
  applyUpdate: needsMutation(DOC, (state) => {
    const doc = loaded(state)
    Y.applyUpdate(doc, bytesOf(state.update))
    state.document = textOf(Y.encodeStateAsUpdate(doc))
    state.text = doc.getText('text').toString()
  }),
  'an edit': needsMutation(DOC, (state) => {
    const doc = loaded(state)
    // A random id would differ between the runs.
    doc.clientID = 3
    doc.getText('text').delete(0, 1)
    doc.getMap('meta').set('tags', Y.Array.from(['draft']))
    state.document = textOf(Y.encodeStateAsUpdate(doc))
    state.meta = doc.getMap('meta').toJSON()
  }),
}
