/** The server functions of `bench/server`. */

export const effects = { double: (/** @type {number} */ value) => value * 2 }

/** `/api/stream` sends one part, and the next only 20 ms later. @param {Request} request */
export function fetch(request) {
  const { pathname, searchParams } = new URL(request.url)
  if (pathname !== '/api/stream') return Response.json({ hello: searchParams.get('name') })
  return new Response(new ReadableStream({
    start(stream) {
      stream.enqueue(Buffer.from('first'))
      setTimeout(() => stream.close(), 20)
    },
  }), { headers: { 'content-type': 'text/event-stream' } })
}
