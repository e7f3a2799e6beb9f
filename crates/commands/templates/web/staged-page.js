// A part of `npm start`. The nodes may refuse a new container, so its page waits in another folder until the cluster runs it.
import { existsSync, renameSync, rmSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const POLL_MS = 200

/** Returns the status of a node, or `null` until that node serves. @param {string} http the operators' port */
async function statusOf(http) {
  const isReady = await fetch(`http://${http}/readyz`).then(
    ({ ok }) => ok,
    () => false,
  )
  if (!isReady) return null
  return fetch(`http://${http}/status`)
    .then((response) => response.json())
    .catch(() => null)
}

/** Resolves once the cluster runs the container that its node was started with, or if the node does not say. @param {string} http */
async function untilUpgraded(http) {
  let hasAdvised = false
  for (; ; await sleep(POLL_MS)) {
    const status = await statusOf(http)
    if (status === null) continue
    if (status.runs_own_code === undefined)
      return console.warn(
        `not checked: whether the cluster runs src/app.ts, because ${http} does not show its status`,
      )
    if (status.runs_own_code) return
    const needsPerson = status.troubles.some(
      (/** @type {{ kind: string }} */ { kind }) => kind === 'deploy' || kind === 'code',
    )
    if (needsPerson && !hasAdvised)
      console.warn(
        'The old container and the old page still run. To accept the changes above: npx conflux upgrade src/app.ts',
      )
    hasAdvised ||= needsPerson
  }
}

/** Builds the page beside the folder that the node serves. @param {string} served */
export async function stagedPage(served) {
  const staged = `${served}-next`
  const replaced = `${served}-old`
  const { build } = await import('vite')
  await build({ build: { outDir: staged, emptyOutDir: true } })

  // The first page has no earlier one to wait behind.
  const isFirst = !existsSync(served)
  if (isFirst) renameSync(staged, served)
  return {
    /** @param {string | undefined} http the operators' port */
    async serveWithItsContainer(http) {
      if (isFirst) return
      if (http === undefined)
        console.warn('not checked: whether the cluster runs src/app.ts, because `http` is not set')
      else await untilUpgraded(http)
      rmSync(replaced, { recursive: true, force: true })
      renameSync(served, replaced)
      renameSync(staged, served)
      rmSync(replaced, { recursive: true })
      console.log('serving the new page')
    },
  }
}
