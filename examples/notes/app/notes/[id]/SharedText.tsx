import { Collaboration } from '@tiptap/extension-collaboration'
import { CollaborationCaret } from '@tiptap/extension-collaboration-caret'
import { UniqueID } from '@tiptap/extension-unique-id'
import { EditorContent, useEditor } from '@tiptap/react'
import { failuresOf, useClient } from 'conflux/users/react'
import { type Provider, provide } from 'conflux/yjs'
import { useEffect, useState, useSyncExternalStore } from 'react'
import { IndexeddbPersistence } from 'y-indexeddb'
import { Awareness } from 'y-protocols/awareness'
import * as Y from 'yjs'
import { CONTENT, addParagraph, pasteImage } from './content'
import { Versions } from './Versions'

interface Props {
  room: `note/${string}`
  user: string
}

export function SharedText({ room, user }: Props) {
  const client = useClient()
  const [provider, setProvider] = useState<Provider | null>(null)
  useEffect(() => {
    const ydoc = new Y.Doc()
    // The device keeps the edits that the room lacks, also across a reload.
    const stored = new IndexeddbPersistence(`${user} ${room}`, ydoc)
    const opened = provide(client.room(room), ydoc, {
      awareness: new Awareness(ydoc),
      initial: addParagraph,
      onError: (error) => failuresOf(client).add('save the text', error),
    })
    setProvider(opened)
    return () => {
      setProvider(null)
      const isDeleted = opened.error()?.code === 'rejected'
      void (isDeleted ? stored.clearData() : stored.destroy())
      ydoc.destroy()
    }
  }, [client, room, user])
  if (provider === null) return null
  return (
    <>
      <Editor key={provider.doc.guid} provider={provider} user={user} />
      <Versions room={room} provider={provider} />
    </>
  )
}

function Editor({ provider, user }: { provider: Provider; user: string }) {
  const status = useSyncExternalStore(provider.subscribe, provider.status)
  const isSaved = useSyncExternalStore(provider.subscribe, provider.isSaved)
  const editor = useEditor({
    immediatelyRender: false,
    editorProps: { handlePaste: pasteImage },
    extensions: [
      ...CONTENT,
      UniqueID.configure({ types: ['paragraph', 'heading'] }),
      Collaboration.configure({ document: provider.doc }),
      CollaborationCaret.configure({ provider, user: { name: user.replace('user:', ''), color: '#b35900' } }),
    ],
  })
  return (
    <>
      <EditorContent editor={editor} />
      <small id="saved">
        {isSaved ? 'Saved' : 'Not saved yet'}
        {status === 'offline' && ', offline'}
      </small>
    </>
  )
}
