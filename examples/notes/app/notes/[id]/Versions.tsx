import { Collaboration } from '@tiptap/extension-collaboration'
import { EditorContent, useEditor } from '@tiptap/react'
import { useView } from 'conflux/users/react'
import type { Provider } from 'conflux/yjs'
import { useState } from 'react'
import type * as Y from 'yjs'
import { useChange } from '../../Problems'
import { TextForm } from '../../TextForm'
import { CONTENT } from './content'

interface Props {
  room: `note/${string}`
  provider: Provider
}

export function Versions({ room, provider }: Props) {
  const { value: versions = [] } = useView('yjsVersions', [], { room })
  const [shown, setShown] = useState<Y.Doc | null>(null)
  const show = useChange((id: string) => provider.readVersion(id).then(setShown))
  const restore = useChange((id: string) => provider.restoreVersion(id).then(() => setShown(null)))
  const remove = useChange((id: string) => provider.removeVersion(id).then(() => setShown(null)), {
    concurrent: true,
  })
  return (
    <section id="versions">
      <TextForm
        name="version"
        room={room}
        placeholder="Save a version under a name"
        maxLength={200}
        onSend={provider.saveVersion}
      />
      {versions.map(({ id, name, time }) => (
        <p key={id}>
          {name} <small>{new Date(time).toLocaleString()}</small>{' '}
          <button onClick={() => show.run(id)}>Show</button>{' '}
          <button onClick={() => restore.run(id)}>Restore</button>{' '}
          <button onClick={() => remove.run(id)}>Remove</button>
        </p>
      ))}
      {shown && <Preview key={shown.guid} ydoc={shown} />}
    </section>
  )
}

function Preview({ ydoc }: { ydoc: Y.Doc }) {
  const extensions = [...CONTENT, Collaboration.configure({ document: ydoc })]
  return <EditorContent editor={useEditor({ immediatelyRender: false, editable: false, extensions })} />
}
