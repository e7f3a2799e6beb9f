// The routes of bench/neighbours: a slow query, and a stream that stays open.
export default {
  async fetch(request, { asOperator }) {
    if (request.url.endsWith('/stream'))
      return new Response(new ReadableStream({ start: (stream) => stream.enqueue(new Uint8Array(1)) }))
    return Response.json(await asOperator.as('server').room('busy').query('without', [crypto.randomUUID()]))
  },
}
