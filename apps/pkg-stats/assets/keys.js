// Keys for those who do not want to reach for the mouse, and a button to copy. Everything works without it.
'use strict'

const names = () => [...document.querySelectorAll('.packages .name')]

/** Moves to the next or the previous package of the lists. */
function step(by) {
  const all = names()
  const at = all.indexOf(document.activeElement)
  all.at(at === -1 ? (by > 0 ? 0 : -1) : Math.min(Math.max(at + by, 0), all.length - 1))?.focus()
}

const keys = {
  '/': () => document.querySelector('input[type=search]')?.select(),
  j: () => step(1),
  k: () => step(-1),
  n: () => document.querySelector('a[rel=next]')?.click(),
  p: () => document.querySelector('a[rel=prev]')?.click(),
}

document.addEventListener('keydown', (event) => {
  const isTyping = event.target.closest?.('input, select, textarea')
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey || !Object.hasOwn(keys, event.key)) return
  event.preventDefault()
  keys[event.key]()
})

// The second click of a double click may land on the next page, where another package's button has the same place.
document.addEventListener('click', (event) => {
  if (event.detail > 1 && event.target.closest('form button')) event.preventDefault()
})

for (const code of document.querySelectorAll('[data-copy]')) {
  const button = Object.assign(document.createElement('button'), { type: 'button', textContent: 'Copy' })
  button.addEventListener('click', async () => {
    button.textContent = await navigator.clipboard.writeText(code.textContent).then(
      () => 'Copied',
      () => 'Not copied',
    )
  })
  if (navigator.clipboard) code.after(button)
}
