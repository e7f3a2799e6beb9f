// A workspace's announcements, for visitors and search engines. `html` escapes every value.

import { html } from 'hono/html'
import type { Message } from '../kinds/workspace-state.ts'

export const publicPage = ({
  name,
  members,
  messages,
}: {
  name: string
  members: number
  messages: Message[]
}) => html`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${name}</title>
<link rel="stylesheet" href="/main.css">
<main class="public">
  <h1>${name}</h1>
  <p class="muted">Announcements of a team of ${members}</p>
  ${
    messages.length === 0
      ? html`<p class="card">Nothing has been announced yet.</p>`
      : messages.toReversed().map(
          ({ name: author, time, text }) => html`
  <article class="card"><b>${author}</b> <time>${new Date(time).toISOString().slice(0, 10)}</time><p class="text">${text}</p></article>`,
        )
  }
</main>
</html>`
