// Shows the errors of the container over the page, and its output in the browser's console. `conflux dev --watch` serves this script.

/** @typedef {{ message: string, at: string, excerpt: string, frames: string[] }} ShownError */

const TAG = 'conflux-error-overlay'
const FINDINGS_TAG = 'conflux-findings'
const RECONNECT_MS = 1000

const STYLE = `
  dialog { box-sizing: border-box; width: min(900px, 100vw - 24px); margin: 30px auto auto; padding: 20px 28px; border: 0;
    border-top: 8px solid #ff5555; border-radius: 8px; background: #181818; color: #d8d8d8; text-align: left;
    font: 14px/1.5 ui-monospace, Menlo, Consolas, monospace; outline: none }
  dialog::backdrop { background: rgb(0 0 0 / 66%) }
  aside { position: fixed; z-index: 2147483647; inset: auto 12px 12px; box-sizing: border-box; max-width: 900px; max-height: 40vh;
    margin: auto; padding: 14px 20px; overflow: auto; border-top: 8px solid #e2aa53; border-radius: 8px; background: #181818;
    color: #e2aa53; text-align: left; font: 14px/1.5 ui-monospace, Menlo, Consolas, monospace }
  .finding { white-space: pre-wrap }
  pre { margin: 0 0 1em; font: inherit; overflow-x: auto }
  pre:empty { display: none }
  .message { color: #ff7777; font-weight: 600; white-space: pre-wrap }
  .at { color: #2dd9da }
  .excerpt { color: #e2aa53 }
  .tip { margin: 0; padding-top: 1em; border-top: 1px dotted #999; color: #aaa; white-space: pre-wrap }`

/** @param {string} className @param {string} textContent */
const block = (className, textContent) =>
  Object.assign(document.createElement('pre'), { className, textContent })

/** @param {string} tag */
const hide = (tag) => document.querySelector(tag)?.remove()

const hideAll = () => [TAG, FINDINGS_TAG].forEach(hide)

/** Adds `content` to the page, in place of the earlier element with this tag. @param {string} tag @param {Element} content */
function mount(tag, content) {
  // Unlike a `style` element, this is allowed under a content security policy.
  const sheet = new CSSStyleSheet()
  sheet.replaceSync(STYLE)
  const host = document.createElement(tag)
  const shadow = host.attachShadow({ mode: 'open' })
  shadow.adoptedStyleSheets = [sheet]
  shadow.append(content)
  hide(tag)
  document.body.append(host)
  return host
}

/** The edit is running, so its findings leave the page usable. @param {string[]} messages */
function showFindings(messages) {
  const panel = document.createElement('aside')
  panel.role = 'status'
  const close = Object.assign(document.createElement('button'), { textContent: 'Close' })
  close.addEventListener('click', () => hide(FINDINGS_TAG))
  panel.append(...messages.map((message) => block('finding', `[conflux] ${message}`)), close)
  mount(FINDINGS_TAG, panel)
}

/** @param {ShownError} error @param {string} tip */
function show({ message, at, excerpt, frames }, tip) {
  const dialog = document.createElement('dialog')
  dialog.ariaLabel = 'An error of the container'
  dialog.append(
    block('message', `[conflux] ${message}`),
    block('at', at),
    block('excerpt', excerpt),
    block('frames', frames.map((frame) => `    at ${frame}`).join('\n')),
    block('tip', `${tip} Click outside this box, or press Esc, to close it.`),
  )
  const host = mount(TAG, dialog)
  dialog.addEventListener('close', () => host.remove())
  dialog.addEventListener('click', ({ clientX, clientY }) => {
    const { left, right, top, bottom } = dialog.getBoundingClientRect()
    if (clientX < left || clientX > right || clientY < top || clientY > bottom) host.remove()
  })
  dialog.showModal()
}

/** @param {any} event */
function handle(event) {
  if (event.type === 'loaded') hideAll()
  else if (event.type === 'findings') showFindings(event.messages)
  else if (event.type === 'refused') show(event, 'The nodes keep running the code from before the edit.')
  else if (event.type === 'failed') show(event, 'The failure has changed nothing in the state.')
  else if (event.type === 'output') console[/** @type {'log'} */ (event.level)]('[conflux] %s', event.text)
}

function connect() {
  const socket = new WebSocket(import.meta.url.replace(/^http/, 'ws').replace(/\/overlay$/, '?overlay'))
  // The node repeats an error or findings that still stand.
  socket.addEventListener('open', hideAll)
  socket.addEventListener('message', ({ data }) => handle(JSON.parse(data)))
  socket.addEventListener('close', () => setTimeout(connect, RECONNECT_MS))
}

// A client loads this script from each node that it reaches, and all nodes send the same events.
if (customElements.get(TAG) === undefined) {
  customElements.define(TAG, class extends HTMLElement {})
  connect()
}
