// The record of completed deploys, which every machine holds. A machine that was down may have an older one.

import { HOME, written } from './layout.js'
import { rescueFiles } from './saved-files.js'

/** @typedef {import('./survey.js').Facts} Facts */

/**
 * @typedef {object} Deployed
 * @property {number} timeMs from when on the cluster ran the release's container, by the clock of a machine
 * @property {string} release
 *
 * @typedef {object} History
 * @property {string[]} releases the releases that stay on the machines, oldest first
 * @property {Deployed[]} deploys oldest first. Those of conflux 0.1.12 are missing
 */

const RELEASES_KEPT = 3
const DEPLOYS_KEPT = 100

/** @param {Facts} facts */
const lastDeployMs = ({ deploys }) => deploys.at(-1)?.timeMs ?? 0

/** Returns the machines that have taken part in the last completed deploy. @param {Facts[]} all */
export function upToDate(all) {
  const latest = Math.max(...all.map(lastDeployMs))
  return all.filter((facts) => lastDeployMs(facts) === latest)
}

/** @param {Facts[]} all @returns {History} */
export function historyOf(all) {
  const [longest] = upToDate(all).toSorted((one, other) => other.history.length - one.history.length)
  return { releases: longest.history, deploys: longest.deploys }
}

/** Returns the release that the cluster ran at a time, if that is recorded. @param {History} history @param {number} timeMs */
export const releaseAt = ({ deploys }, timeMs) =>
  deploys.findLast((deploy) => deploy.timeMs <= timeMs)?.release

/** @param {History} history @param {Deployed} deployed @returns {History} */
export function withDeploy({ releases, deploys }, { timeMs, release }) {
  // Machines compare these times to find the latest record, so they must increase even if a clock is wrong.
  const earliestMs = (deploys.at(-1)?.timeMs ?? 0) + 1
  return {
    releases: [...releases.filter((id) => id !== release), release].slice(-RELEASES_KEPT),
    deploys: [...deploys, { timeMs: Math.max(timeMs, earliestMs), release }].slice(-DEPLOYS_KEPT),
  }
}

/** Returns the script that stores a history, and removes the releases that it no longer has. @param {History} history */
export const recordHistory = ({ releases, deploys }) => `
${written(`${HOME}/history`, releases.map((id) => `${id}\n`).join(''))}
${written(`${HOME}/deploys`, deploys.map(({ timeMs, release }) => `${timeMs} ${release}\n`).join(''))}
for id in $(ls ${HOME}/releases); do
  if grep -qx "$id" ${HOME}/history; then continue; fi
  ${rescueFiles(`${HOME}/releases/"$id"`, '.node')}
  rm -rf ${HOME}/upload
  mv ${HOME}/releases/"$id" ${HOME}/upload
done
rm -rf ${HOME}/upload`
