// Shows the game, and performs a method for each click. No button checks the rules: the leader does, and the page shows its refusals.

// @ts-ignore: the users' port serves this module.
import { connect } from '/users.js'
import { initialState, markOf, methods, reduce, resultOf, YOU } from './game.js'

/** @typedef {import('./game.js').Mark} Mark */
/** @typedef {import('./game.js').Game} Game */

// Without a token, the user is a guest. The browser keeps the guest's secret, so it is the same player after a reload.
const client = connect()
const view = client.view('game', [])

// A double click counts once. Otherwise its second click would press "Stand up", which has replaced "Play X".
addEventListener('click', (event) => event.detail > 1 && event.stopPropagation(), { capture: true })

const board = element('#board')
const refusal = element('#refusal')
const fields = initialState.fields.map((_, field) => {
  const button = document.createElement('button')
  button.type = 'button'
  button.innerHTML = '<svg aria-hidden="true"><use/></svg>'
  button.addEventListener('click', () => perform('move', field))
  return button
})
board.append(...fields)
board.addEventListener('keydown', moveFocus)
element('#restart').addEventListener('click', () => perform('restart'))

const seats = [...document.querySelectorAll('.seat')].map((seat) => {
  const mark = /** @type {Mark} */ (/** @type {HTMLElement} */ (seat).dataset.mark)
  const button = /** @type {HTMLButtonElement} */ (seat.querySelector('button'))
  button.addEventListener('click', () =>
    markOf(view.get(), YOU) === mark ? perform('stand') : perform('sit', mark),
  )
  return { seat, mark, button, label: /** @type {HTMLElement} */ (seat.querySelector('p')) }
})

/** The start of the turn that is shown. */
let shownSince = 0
view.subscribe(show)

/** @param {keyof typeof methods} method @param {any[]} args */
async function perform(method, ...args) {
  setText(refusal, '')
  try {
    await client.perform(method, args, {
      predict: { game: (/** @type {Game} */ game) => predicted(game, method, args) },
    })
  } catch (/** @type {any} */ error) {
    setText(refusal, error.code === 'rejected' ? error.message : 'The cluster did not answer.')
  }
}

/** Returns the game after a call, unless the rules reject it. @param {Game} game @param {keyof typeof methods} method @param {any[]} args */
function predicted(game, method, args) {
  // The page does not have the cluster's clock, so it never predicts a takeover.
  const action = /** @type {any} */ (methods[method])(
    { state: game, caller: YOU, elapsed: game.since, reject: () => null },
    ...args,
  )
  return action ? reduce(game, action) : game
}

function show() {
  /** @type {Game | undefined} */
  const game = view.get()
  if (!game) return
  const own = markOf(game, YOU)
  const result = resultOf(game)

  // A refusal stays until the next turn, also if the connection changes.
  if (game.since !== shownSince) setText(refusal, '')
  shownSince = game.since
  setText(element('#status'), view.status() === 'ready' ? statusOf(game, own) : 'Connecting to the cluster')
  element('#restart').classList.toggle('next', result !== null && own !== null)
  board.classList.toggle('open', result === null && own === game.turn)
  board.classList.toggle('over', result !== null)

  for (const [field, button] of fields.entries()) {
    const mark = game.fields[field]
    button.ariaLabel = `Row ${Math.floor(field / 3) + 1}, column ${(field % 3) + 1}: ${mark ?? 'free'}`
    button.dataset.mark = mark ?? ''
    button.classList.toggle('won', result?.line.includes(field) === true)
    button.querySelector('use')?.setAttribute('href', mark ? `#${mark}` : '')
  }

  for (const { seat, mark, button, label } of seats) {
    const holder = game.seats[mark]
    seat.classList.toggle('turn', result === null && holder !== null && game.turn === mark)
    setText(
      label,
      holder === YOU ? 'You' : holder === null ? 'No player' : own ? 'Your opponent' : 'A player',
    )
    setText(button, holder === YOU ? 'Stand up' : holder === null ? `Play ${mark}` : `Take over ${mark}`)
    button.hidden = own !== null && holder !== YOU
  }
}

/** @param {Game} game @param {Mark | null} own */
function statusOf(game, own) {
  const result = resultOf(game)
  if (result?.winner) return result.winner === own ? 'You have won' : `${result.winner} has won`
  if (result) return 'A draw'
  if (game.seats.X === null || game.seats.O === null)
    return own ? 'Waiting for a second player' : 'Take a seat to play'
  return game.turn === own ? 'Your turn' : `${game.turn}'s turn`
}

/** Arrow keys go from field to field. @param {KeyboardEvent} event */
function moveFocus(event) {
  const field = fields.findIndex((button) => button === document.activeElement)
  const column = field % 3
  const next = {
    ArrowLeft: column > 0 ? field - 1 : field,
    ArrowRight: column < 2 ? field + 1 : field,
    ArrowUp: field - 3,
    ArrowDown: field + 3,
  }[event.key]
  if (next === undefined) return
  event.preventDefault()
  fields[next]?.focus()
}

/** A screen reader reads a live region again when its text is set. @param {HTMLElement} target @param {string} text */
function setText(target, text) {
  if (target.textContent !== text) target.textContent = text
}

/** @param {string} selector */
function element(selector) {
  return /** @type {HTMLElement} */ (document.querySelector(selector))
}
