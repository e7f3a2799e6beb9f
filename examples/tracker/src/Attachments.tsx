import { useLink } from 'conflux/users/react'
import { useEffect } from 'react'
import { type Attachment, FILE_BYTES_MAX, filePathOf, imageTypeOf, projectRoom } from '../rules.ts'
import { client, failures } from './client.ts'
import { attach } from './files.ts'
import { Button, sizeOf } from './parts.tsx'

/** A signed link works for at least 45 minutes. */
const LINK_RENEWAL_MS = 30 * 60_000

function FileLink({ path, name }: { path: string; name: string }) {
  const { value: url, error, refresh } = useLink(path)
  useEffect(() => {
    const timer = setInterval(refresh, LINK_RENEWAL_MS)
    return () => clearInterval(timer)
  }, [refresh])
  if (error)
    return (
      <button className="link" title={error.message} onClick={refresh}>
        {name} is not available. Try again
      </button>
    )
  if (!url) return <span>{name}</span>
  return (
    <a className="line" href={url} target="_blank" rel="noreferrer">
      {imageTypeOf(name) && <img className="preview" src={url} alt="" />}
      {name}
    </a>
  )
}

type Props = {
  slug: string
  project: string
  id: number
  files: Record<string, Attachment>
  canEdit: boolean
}

export function Attachments({ slug, project, id, files, canEdit }: Props) {
  const room = projectRoom(slug, project)
  async function choose(input: HTMLInputElement) {
    const blob = input.files?.[0]
    if (blob === undefined) return
    await failures.attempt(`Attaching ${blob.name}`, () => {
      if (blob.size > FILE_BYTES_MAX) throw new Error(`A file may have up to ${sizeOf(FILE_BYTES_MAX)}.`)
      return attach(room, id, blob)
    })
    input.value = ''
  }
  const detach = (file: string) => client.room(room).perform('detach', [id, file])
  return (
    <>
      <h2>Attachments</h2>
      {Object.entries(files).map(([file, { name, bytes, waitsFor }]) => (
        <div className="line" key={file}>
          {waitsFor === undefined ? (
            <FileLink path={`${filePathOf(room, id, file)}/link`} name={name} />
          ) : (
            <span>{name}</span>
          )}
          <small className="size">{waitsFor === undefined ? sizeOf(bytes) : 'Not uploaded yet'}</small>
          {canEdit && (
            <Button className="quiet" doing={`Removing ${name}`} onPress={() => detach(file)}>
              Remove
            </Button>
          )}
        </div>
      ))}
      {canEdit && <input type="file" aria-label="Attach a file" onChange={({ target }) => choose(target)} />}
    </>
  )
}
