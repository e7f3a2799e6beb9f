/** Starts the bucket, and gives this process and its children the variables for it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { directory, freePorts, start, succeeds, until } from '../launcher/processes.js'

const PROGRAM = fileURLToPath(new URL('../../target/cross/seaweedfs/bin/weed', import.meta.url))
const PORTS = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [`-${part}.port`, `-${part}.port.grpc`])

const ports = await freePorts(PORTS.length)
const flags = PORTS.map((flag, nth) => `${flag}=${ports[nth]}`)
const endpoint = `http://127.0.0.1:${ports[0]}`

export const KEY_FILE = join(directory, 'keep.key')
writeFileSync(KEY_FILE, '0123456789abcdef'.repeat(4), { mode: 0o600 })

// The anonymous identity creates the bucket.
const identities = [
  { name: 'anonymous', actions: ['Admin'] },
  { name: 'bench', credentials: [{ accessKey: 'bench', secretKey: 'bench' }], actions: ['Admin'] },
]
writeFileSync(join(directory, 's3.json'), JSON.stringify({ identities }))

/** The process id of SeaweedFS. */
export const bucket = await start(PROGRAM, [
  'server',
  '-s3',
  '-s3.config=s3.json',
  `-dir=${directory}`,
  '-ip=127.0.0.1',
  '-ip.bind=127.0.0.1',
  '-volume.max=20',
  '-master.volumeSizeLimitMB=1000',
  ...flags,
])
for (const path of ['/bench', '/bench/first'])
  await until('the bucket', () => succeeds(endpoint + path, { method: 'PUT', body: '' }))

Object.assign(process.env, {
  AWS_ENDPOINT_URL: endpoint,
  AWS_ACCESS_KEY_ID: 'bench',
  AWS_SECRET_ACCESS_KEY: 'bench',
})
