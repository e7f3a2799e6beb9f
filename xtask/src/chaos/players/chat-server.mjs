// The server functions of the team chat in `cargo xtask chaos`. They replace examples/workspace/server.ts, which needs four providers.

export const effects = {
  /** The players are the model. @param {{ id: number, question: string }} args @param {any} context */
  async reply({ id, question }, { signal, publish }) {
    const response = await fetch(String(process.env.RECEIVER), { method: 'POST', body: question, signal })
    const text = await response.text()
    publish('reply', { id, text })
    return text
  },
  /** @param {{ room: string, method: string, args: unknown[] }} args @param {any} context */
  operate: ({ room, method, args }, { asOperator }) => asOperator.room(room).perform(method, args),
  digest: () => null,
}

export const routes = { '/w/': {} }

export default {
  /** Answers with the public page of a workspace. @param {Request} request @param {any} context */
  async fetch(request, { asOperator }) {
    const room = `workspace/${new URL(request.url).pathname.slice('/w/'.length)}`
    const page = asOperator.as('server').room(room).query('publicPage')
    return page.then(Response.json, (/** @type {any} */ { code }) =>
      Response.json({ code }, { status: code === 'rejected' ? 404 : 503 }),
    )
  },
}
