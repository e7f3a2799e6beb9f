import { Collaboration } from '@tiptap/extension-collaboration'
import { EditorContent, useEditor } from '@tiptap/react'
import { useAction, useView } from 'conflux/users/react'
import type { Provider } from 'conflux/yjs'
import { useState } from 'react'
import type * as Y from 'yjs'
import { TextForm } from '../../TextForm'
import { CONTENT } from './content'

interface Props {
  room: `note/${string}`
  provider: Provider
}

export function Versions({ room, provider }: Props) {
  const { value: versions = [] } = useView('yjsVersions', [], { room })
  const [shown, setShown] = useState<Y.Doc | null>(null)
  const show = useAction((id: string) => provider.readVersion(id).then(setShown), {
    label: 'show the version',
  })
  const restore = useAction((id: string) => provider.restoreVersion(id).then(() => setShown(null)), {
    label: 'restore the version',
  })
  const remove = useAction((id: string) => provider.removeVersion(id).then(() => setShown(null)), {
    label: 'delete the version',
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
