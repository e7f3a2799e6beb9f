// An S3 bucket in SeaweedFS.
import fs from 'node:fs'
import path from 'node:path'
import { AwsClient } from 'aws4fetch'
import { directory, start, until } from './processes.js'

// SeaweedFS names its sockets in /tmp after its ports, so even tests in different networks need different ports.
const PORT = 10_000 + 4 * (process.pid % 2000)
const PORTS = ['s3', 'master', 'volume', 'filer'].map((part, nth) => `-${part}.port=${PORT + nth}`)

export async function startBucket(address) {
  const variables = {
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'a/secret+with$signs',
    AWS_ENDPOINT_URL: `http://${address}:${PORT}`,
  }
  const [accessKey, secretKey] = Object.values(variables)
  const data = fs.mkdtempSync(path.join(directory, 's3-'))
  fs.writeFileSync(
    `${data}/s3.json`,
    JSON.stringify({
      identities: [{ name: 'test', credentials: [{ accessKey, secretKey }], actions: ['Admin'] }],
    }),
  )
  const server = start('weed', [
    'server',
    '-s3',
    `-dir=${data}`,
    `-s3.config=${data}/s3.json`,
    `-ip=${address}`,
    `-ip.bind=${address}`,
    '-master.volumeSizeLimitMB=200',
    '-volume.max=40',
    ...PORTS,
  ])
  const client = new AwsClient({
    accessKeyId: accessKey,
    secretAccessKey: secretKey,
    service: 's3',
    retries: 0,
  })
  const request = (name, options) => client.fetch(`${variables.AWS_ENDPOINT_URL}/backups${name}`, options)
  await until('the bucket', async () => {
    const answer = await request('', { method: 'PUT' })
    // An attempt that seemed to fail may have created the bucket.
    if (!answer.ok && answer.status !== 409) throw new Error(`${answer.status}: ${await answer.text()}`)
    return true
  })
  // SeaweedFS creates a bucket's volumes at its first object.
  await until('the volumes', async () => (await request('/first', { method: 'PUT', body: 'x' })).ok)
  return { variables, server, request }
}
