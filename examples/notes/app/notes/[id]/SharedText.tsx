import { Collaboration } from '@tiptap/extension-collaboration'
import { CollaborationCaret } from '@tiptap/extension-collaboration-caret'
import { EditorContent, useEditor } from '@tiptap/react'
import { StarterKit } from '@tiptap/starter-kit'
import { useClient } from 'conflux/users/react'
import { type Provider, provide } from 'conflux/yjs'
import { useEffect, useState, useSyncExternalStore } from 'react'
import { IndexeddbPersistence } from 'y-indexeddb'
import { Awareness } from 'y-protocols/awareness'
import * as Y from 'yjs'

interface Opened {
  ydoc: Y.Doc
  provider: Provider
}

export function SharedText({ room, user }: { room: `note/${string}`; user: string }) {
  const client = useClient()
  const [opened, setOpened] = useState<Opened | null>(null)
  useEffect(() => {
    const ydoc = new Y.Doc()
    // The device keeps the edits that the room lacks, also across a reload.
    const stored = new IndexeddbPersistence(`${user} ${room}`, ydoc)
    setOpened({ ydoc, provider: provide(client.room(room), ydoc, { awareness: new Awareness(ydoc) }) })
    return () => {
      setOpened(null)
      void stored.destroy()
      ydoc.destroy()
    }
  }, [client, room, user])
  return opened && <Editor key={opened.ydoc.guid} {...opened} user={user} />
}

function Editor({ ydoc, provider, user }: Opened & { user: string }) {
  const status = useSyncExternalStore(provider.subscribe, provider.status)
  const isSaved = useSyncExternalStore(provider.subscribe, provider.isSaved)
  const editor = useEditor({
    immediatelyRender: false,
    extensions: [
      // The extension `Collaboration` has an undo for each user.
      StarterKit.configure({ undoRedo: false }),
      Collaboration.configure({ document: ydoc }),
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
