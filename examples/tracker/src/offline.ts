// The views that the page keeps on the device, and the calls that may wait for a network.

import { type WaitingMethods, offline } from 'conflux/users/offline'
// `npm run dev` and `npm run build` write this file from the types of the container.
import contract from '../app.contract.json'
import type * as app from '../app.ts'
import { predictAdd, predictAttach, predictComment, predictEdit } from './predictions.ts'

export const methods = {
  'project/add': { predict: predictAdd },
  'project/edit': { predict: predictEdit },
  'project/comment': { predict: predictComment },
  'project/attach': { predict: predictAttach },
} satisfies WaitingMethods<typeof app>

export const offlineOptions = (user: () => string | null | undefined) =>
  offline<typeof app>({
    contract,
    user,
    views: ['site/myOrgs', 'org/summary', 'org/mine', 'project/column', 'project/totals', 'project/issue'],
    methods,
  })

// Without this, a browser may delete the waiting calls when it needs space.
void navigator.storage?.persist?.()
