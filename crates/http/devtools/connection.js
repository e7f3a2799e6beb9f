// Gains access to a node, and keeps the cluster, the vitals and the reach in the store current.

import { ApiError, get, loadCluster, poll, request, setToken } from './api.js'
import { NO_INDEXES, app, subscribe, update } from './app.js'
import { announce, card, code, failure, field, fill, form, h, input, muted } from './dom.js'

/** @param {unknown} error */
const messageOf = (error) => (error instanceof Error ? error.message : String(error)).replace(/\.?$/, '.')

async function askAccess() {
  const { status, headers, body } = await request('/inspect/access', { node: null, timeout: 5000 })
  if (body.error) throw new ApiError(status, body.error)
  /** @type {import('./app.js').DevCluster | null} */
  const cluster = headers.has('conflux-dev') && body.role ? await get('/dev/cluster', { node: null }) : null
  update({
    cluster,
    node: cluster && livingNode(cluster),
    tokens: body.tokens,
    site: body.site ?? null,
    role: body.role,
    offline: null,
  })
}

/** Prefers the chosen node. @param {import('./app.js').DevCluster} cluster */
function livingNode({ nodes }) {
  const chosen = nodes.find(({ name }) => name === app.node)
  return ((chosen?.up ? chosen : nodes.find(({ up }) => up)) ?? chosen ?? nodes[0])?.name ?? null
}

/** @param {import('./api.js').Api} api */
async function refresh(api) {
  const options = { timeout: 10_000 }
  try {
    if (app.cluster) await loadCluster(api.get)
    if (app.cluster?.nodes.every(({ up }) => !up))
      return update({ offline: 'All nodes are down. Restart one under Nodes.' })
    const [vitals, reach] = await Promise.all([
      api.get('/inspect/vitals', options),
      api.get('/inspect/history', options),
    ])
    const history =
      vitals.status.cluster === null ? app.history : `${vitals.status.cluster}-${reach.generation}`
    const isNew = app.history !== null && app.history !== history
    update({ vitals, reach, history, offline: null, ...(isNew && { epoch: app.epoch + 1, ...NO_INDEXES }) })
    if (isNew) announce('The history has started again.')
  } catch (error) {
    if (!(error instanceof ApiError)) throw error
    if (error.status !== 401) update({ offline: messageOf(error) })
  }
}

export async function connect() {
  for (;;) {
    try {
      await askAccess()
      break
    } catch (error) {
      update({ offline: messageOf(error) })
      await new Promise((resolve) => setTimeout(resolve, 1000))
    }
  }
  subscribe(['cluster'], () => {
    const node = app.cluster && livingNode(app.cluster)
    if (node === app.node) return
    announce(`Node ${app.node} is down. The page now shows node ${node}.`)
    update({ node })
  })
  poll(document.body, refresh, { every: 500 })
}

/** Moves the token of the link that a node prints into the tab's storage. Returns whether the address had one. */
export function takeTokenOfLink() {
  const given = new URLSearchParams(location.hash.slice(1))
  const token = given.get('token')
  if (token === null) return false
  setToken(/^[!-~]+$/.test(token) ? token : null)
  // A link that is copied from the address bar must not give access.
  given.delete('token')
  history.replaceState(history.state, '', `#${given}`)
  return true
}

/** Reloads the page, so that no data stays on it. */
export function signOut() {
  setToken(null)
  location.reload()
}

/** @param {HTMLElement} root */
export function mountSignIn(root) {
  const token = input({ type: 'password', required: true })
  const problem = h('div')
  async function submit() {
    try {
      if (!/^[!-~]+$/.test(token.value.trim()))
        throw new Error('A token is one word of ASCII characters. Enter it without its role.')
      setToken(token.value.trim())
      await askAccess()
      if (app.role === null)
        throw new Error(
          'The node does not accept this token. Without a token file, it has a new one at each start.',
        )
      token.value = ''
      fill(problem)
      document.getElementById(`tab-${app.tab}`)?.focus()
    } catch (error) {
      setToken(null)
      fill(problem, failure(error))
    }
  }
  root.append(
    card(
      'This node needs a token',
      form(
        { class: 'stack' },
        submit,
        muted(
          'Open the link that the node has printed, or enter the output of ',
          code('conflux token'),
          '. If the node has a ',
          code('--token-file'),
          ', use a token from that file. The role ',
          code('read'),
          ' is enough to inspect the node.',
        ),
        field('Token', token, 'The browser keeps it until this tab closes.'),
        problem,
        h('button', { class: 'primary' }, 'Sign in'),
      ),
    ),
  )
  subscribe(['role', 'tokens'], () => {
    root.hidden = app.role !== null || !app.tokens
    if (!root.hidden) token.focus()
  })
}
