import { connect } from '/users.js'

const room = connect(location.origin).room(location.search || 'lobby')
const table = document.querySelector('#table')
const problem = document.querySelector('#problem')

// The node sends each player's view whenever it changes.
const cards = room.view('cards')
cards.subscribe(() => {
  const items = (cards.get() ?? []).map((card) => {
    const item = document.createElement('li')
    item.textContent = card
    return item
  })
  table.replaceChildren(...items)
})

// Each button names a mutation, and those for voting also have a card.
for (const button of document.querySelectorAll('button')) {
  button.onclick = async (event) => {
    if (event.detail > 1) return // a double click counts once
    problem.textContent = ''
    try {
      await room.perform(button.name, button.value ? [Number(button.value)] : [])
    } catch (error) {
      problem.textContent = error.message
    }
  }
}
