import { useLink } from 'conflux/users/react'
import { useEffect, useState } from 'react'
import { type Attachment, FILE_BYTES_MAX, imageTypeOf, projectRoom } from '../rules.ts'
import { client } from './client.ts'
import { report, sizeOf } from './parts.tsx'

/** A signed link works for at least 45 minutes. */
const LINK_RENEWAL_MS = 30 * 60_000
const IMAGE_RETRY_MS = 2000
const IMAGE_RETRIES_MAX = 60

async function upload(path: string, file: File) {
  if (file.size > FILE_BYTES_MAX) throw new Error(`A file may have up to ${sizeOf(FILE_BYTES_MAX)}.`)
  const response = await client.fetch(`${path}?name=${encodeURIComponent(file.name)}`, {
    method: 'POST',
    body: file,
  })
  if (!response.ok) throw new Error(await response.text())
}

/** An issue lists a file before its upload has ended, so a missing image is loaded again. */
function Preview({ url }: { url: string }) {
  const [retries, setRetries] = useState(0)
  function retry() {
    if (retries < IMAGE_RETRIES_MAX) setTimeout(() => setRetries(retries + 1), IMAGE_RETRY_MS)
  }
  return <img key={retries} className="preview" src={url} alt="" onError={retry} />
}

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
      {imageTypeOf(name) && <Preview url={url} />}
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
  const room = client.room(projectRoom(slug, project))
  const path = `/api/files/${slug}/${project}/${id}`
  async function attach(input: HTMLInputElement) {
    const file = input.files?.[0]
    if (file) await upload(path, file).catch(report)
    input.value = ''
  }
  return (
    <>
      <h2>Attachments</h2>
      {Object.entries(files).map(([file, { name, bytes }]) => (
        <div className="line" key={file}>
          <FileLink path={`${path}/${file}/link`} name={name} />
          <small className="grow">{sizeOf(bytes)}</small>
          {canEdit && (
            <button className="quiet" onClick={() => room.perform('detach', [id, file]).catch(report)}>
              Remove
            </button>
          )}
        </div>
      ))}
      {canEdit && <input type="file" aria-label="Attach a file" onChange={({ target }) => attach(target)} />}
    </>
  )
}
