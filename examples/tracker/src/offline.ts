// The views that the page keeps on the device, and the calls that may wait for a network.

import { offline } from 'conflux/users/offline'
import type * as app from '../app.ts'
import { predictAdd, predictComment, predictEdit } from './predictions.ts'

/** better-auth needs the network to name the user, so the page remembers the last one. */
export const USER_KEY = 'user'

export const offlineOptions = offline<typeof app>({
  user: () => localStorage.getItem(USER_KEY),
  version: import.meta.url,
  views: ['site/myOrgs', 'org/summary', 'org/mine', 'project/column', 'project/totals', 'project/issue'],
  methods: {
    'project/add': { predict: predictAdd },
    'project/edit': { predict: predictEdit },
    'project/comment': { predict: predictComment },
  },
})

// Without this, a browser may delete the waiting calls when it needs space.
void navigator.storage?.persist()
