// The frame of the page: header, tabs, drawer and notices.

import * as actions from './actions.js'
import * as activity from './activity.js'
import { app, may, subscribe, update } from './app.js'
import { peers, watchCluster } from './cluster.js'
import { connect, mountSignIn, signOut, takeTokenOfLink } from './connection.js'
import { badge, button, h, iconButton, notice, prose, render } from './dom.js'
import * as editions from './editions.js'
import { syncFragment } from './fragment.js'
import * as functions from './functions.js'
import * as nodes from './nodes.js'
import * as pending from './pending.js'
import * as perform from './perform.js'
import * as rooms from './rooms.js'
import * as seeAs from './see-as.js'
import * as state from './state.js'
import * as tables from './tables.js'
import * as timeBar from './time-bar.js'
import { startTour } from './tour.js'
import * as whatIf from './what-if.js'

/** @type {[import('./app.js').Tab, string, (root: HTMLElement) => void][]} */
const TABS = [
  ['actions', 'Actions', actions.mount],
  ['state', 'State', state.mount],
  ['see-as', 'See as', seeAs.mount],
  ['rooms', 'Rooms', rooms.mount],
  ['tables', 'Tables', tables.mount],
  ['functions', 'Functions', functions.mount],
  ['pending', 'Pending', pending.mount],
  ['activity', 'Activity', activity.mount],
  ['nodes', 'Nodes', nodes.mount],
  ['editions', 'Editions', editions.mount],
]

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id))

/** `scrollIntoView` would also move the point from which the Tab key starts. @param {HTMLElement} control */
function revealTab(control) {
  const list = byId('tabs')
  const { left, width } = control.getBoundingClientRect()
  list.scrollLeft += left + width / 2 - list.clientWidth / 2
}

function mountTabs() {
  const tabs = TABS.map(([tab, label, mount]) => ({
    tab,
    mount,
    isMounted: false,
    control: button(label, () => update({ tab }), {
      role: 'tab',
      id: `tab-${tab}`,
      'aria-controls': `panel-${tab}`,
    }),
    panel: h('div', {
      class: 'panel',
      role: 'tabpanel',
      id: `panel-${tab}`,
      'aria-labelledby': `tab-${tab}`,
      tabindex: 0,
      hidden: true,
    }),
  }))
  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    const offered = tabs.filter(({ control }) => !control.hidden)
    const at = offered.findIndex(({ tab }) => tab === app.tab)
    const to = { ArrowLeft: at - 1, ArrowRight: (at + 1) % offered.length, Home: 0, End: -1 }[event.key]
    if (to === undefined || event.altKey) return
    event.preventDefault()
    offered.at(to)?.control.click()
    offered.at(to)?.control.focus()
  }
  byId('tabs').append(
    h(
      'div',
      { role: 'tablist', 'aria-label': 'Panels', onkeydown },
      tabs.map(({ control }) => control),
    ),
  )
  byId('panels').append(...tabs.map(({ panel }) => panel))
  subscribe(['tab', 'hasTables'], () => {
    for (const one of tabs) {
      const isShown = one.tab === app.tab
      one.control.hidden = one.tab === 'tables' && !app.hasTables && !isShown
      one.control.ariaSelected = String(isShown)
      one.control.tabIndex = isShown ? 0 : -1
      one.panel.hidden = !isShown
      // On a phone, the list of tabs scrolls.
      if (isShown) requestAnimationFrame(() => revealTab(one.control))
      if (!isShown || one.isMounted) continue
      one.isMounted = true
      one.mount(one.panel)
    }
  })
}

/** Returns the button that opens the drawer. */
function mountDrawer() {
  const drawer = byId('drawer')
  const body = h('div', { class: 'drawer-body' })
  const opener = button(
    'Perform',
    () => {
      update({ drawer: !app.drawer })
      if (app.drawer)
        /** @type {HTMLElement | null} */ (body.querySelector('select, input, textarea'))?.focus()
    },
    { id: 'open-perform', class: 'primary', 'aria-controls': 'drawer' },
  )
  function close() {
    update({ drawer: false })
    opener.focus()
  }
  drawer.append(
    h(
      'div',
      { class: 'row pane-title' },
      h('h2', { class: 'grow' }, 'Perform'),
      iconButton('close', 'Close Perform', close),
    ),
    body,
  )
  drawer.addEventListener('keydown', (event) => event.key === 'Escape' && close())
  let isMounted = false
  subscribe(['drawer', 'role'], () => {
    opener.hidden = !may('perform')
    drawer.hidden = !app.drawer || opener.hidden
    opener.ariaExpanded = String(!drawer.hidden)
    if (drawer.hidden || isMounted) return
    isMounted = true
    perform.mount(body)
  })
  return opener
}

function nodeChooser() {
  /** @type {HTMLSelectElement} */
  const select = h('select', { onchange: () => update({ node: select.value }) })
  subscribe(['cluster', 'node'], () => {
    const all = app.cluster?.nodes ?? []
    render(select, all, () =>
      all.map(({ name, up }) => h('option', { value: name, disabled: !up }, up ? name : `${name} (down)`)),
    )
    select.value = app.node ?? ''
  })
  return h('label', { class: 'row muted' }, 'Node', select)
}

function roleBadge() {
  if (!may('perform')) return badge('read-only', 'info')
  if (app.site !== null) return badge('can write', 'warn')
  return app.tokens && badge(`role: ${app.role}`)
}

function identity() {
  const root = h('div', { class: 'row' })
  subscribe(['role', 'site', 'vitals'], () =>
    render(root, [app.role, app.site, app.vitals?.node], () => [
      app.site !== null && h('strong', { class: 'site', title: app.site }, app.site),
      app.vitals && h('span', { class: 'muted' }, 'Node ', h('strong', null, app.vitals.node)),
      roleBadge(),
      // The proxy of a site holds the token.
      app.tokens &&
        app.site === null &&
        button('Sign out', signOut, { class: 'quiet', 'data-key': 'sign-out' }),
    ]),
  )
  return root
}

function mountWorkspace() {
  mountTabs()
  tables.detect()
  timeBar.mount(byId('time'))
  whatIf.mount(byId('what-if'))
  whatIf.mountOffer(byId('offered'))
  nodes.mountStrip(byId('strip'))
  watchCluster(showNotices)
  const own = app.cluster
    ? [nodeChooser(), button('Tour', () => startTour(byId('tour')), { id: 'start-tour' })]
    : [identity()]
  byId('controls').append(...own, mountDrawer())
}

function showNotices() {
  const status = app.offline ? undefined : app.vitals?.status
  // In `conflux dev`, the user has stopped the node.
  const silent = app.cluster || !status?.quorum ? [] : peers().filter(({ role }) => role === 'silent')
  const problems = [
    ...silent.map(({ name }) => `Node ${name} does not answer.`),
    status?.stopped && `This node has stopped: ${status.stopped}`,
    status?.mending &&
      'This node’s state diverged from that of the majority, and is being replaced. Do not rely on it.',
    status?.quorum === false &&
      `Node ${status.id} does not reach a majority, so its state may be out of date.`,
    app.reach?.notice,
    app.tab === 'state' &&
      app.room === null &&
      status?.rooms_asleep > 0 &&
      'Rooms that sleep are missing from this state. Choose a room to see it.',
  ].filter(Boolean)
  render(byId('notices'), [app.offline, problems], () => [
    app.offline &&
      notice(
        'bad',
        h('strong', null, 'Offline. '),
        app.offline,
        ' The page shows old data, and keeps trying.',
      ),
    problems.map((problem) => notice('warn', prose(String(problem)))),
  ])
}

subscribe(['offline', 'vitals', 'reach', 'room', 'tab'], showNotices)

let isMounted = false
subscribe(['role'], () => {
  for (const id of ['tabs', 'strip', 'controls', 'workspace']) byId(id).hidden = app.role === null
  if (app.role === null || isMounted) return
  isMounted = true
  mountWorkspace()
  document.title = `${app.site ?? app.cluster?.file ?? location.host} · conflux devtools`
})

takeTokenOfLink()
// The link of a restarted node differs only in its fragment, so the browser does not load the page again.
addEventListener('hashchange', () => takeTokenOfLink() && location.reload())
syncFragment(TABS.map(([tab]) => tab))
mountSignIn(byId('sign-in'))
void connect()
