import { Collaboration } from '@tiptap/extension-collaboration'
import { EditorContent, useEditor } from '@tiptap/react'
import { useView } from 'conflux/users/react'
import type { Provider } from 'conflux/yjs'
import { useState } from 'react'
import type * as Y from 'yjs'
import { CONTENT } from './content'

interface Props {
  room: `note/${string}`
  provider: Provider
  report: (call: Promise<unknown>) => void
}

export function Versions({ room, provider, report }: Props) {
  const { value: versions = [] } = useView('yjsVersions', [], { room })
  const [shown, setShown] = useState<Y.Doc | null>(null)
  return (
    <section id="versions">
      <form action={(form) => report(provider.saveVersion(String(form.get('version'))))}>
        <input
          type="text"
          name="version"
          placeholder="Save a version under a name"
          required
          maxLength={200}
        />
      </form>
      {versions.map(({ id, name, time }) => (
        <p key={id}>
          {name} <small>{new Date(time).toLocaleString()}</small>{' '}
          <button onClick={() => report(provider.readVersion(id).then(setShown))}>Show</button>{' '}
          <button onClick={() => report(provider.restoreVersion(id).then(() => setShown(null)))}>
            Restore
          </button>{' '}
          <button onClick={() => report(provider.removeVersion(id).then(() => setShown(null)))}>
            Remove
          </button>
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
