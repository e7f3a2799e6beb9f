// The content of a note, for the editor and for the preview of a version.
import { Image } from '@tiptap/extension-image'
import type { EditorView } from '@tiptap/pm/view'
import { StarterKit } from '@tiptap/starter-kit'
import * as Y from 'yjs'

// The extension `Collaboration` has an undo for each user. Every page would add a trailing paragraph of its own.
export const CONTENT = [
  StarterKit.configure({ undoRedo: false, trailingNode: false }),
  Image.configure({ allowBase64: true, inline: true }),
]

/** Writes the first content. Without it, each page that opens a new note would add a paragraph. */
export function addParagraph(ydoc: Y.Doc) {
  const paragraph = new Y.XmlElement('paragraph')
  paragraph.setAttribute('id', 'first')
  ydoc.getXmlFragment('default').push([paragraph])
}

/** Puts a pasted image into the document itself. Returns whether the clipboard has one. */
export function pasteImage(view: EditorView, { clipboardData }: ClipboardEvent): boolean {
  const file = clipboardData?.files[0]
  if (!file?.type.startsWith('image/')) return false
  const reader = new FileReader()
  reader.addEventListener('load', () => {
    const image = view.state.schema.nodes.image.create({ src: reader.result, alt: file.name })
    view.dispatch(view.state.tr.replaceSelectionWith(image))
  })
  reader.readAsDataURL(file)
  return true
}
