/** The server functions of `bench/server`. */

export const effects = { double: (/** @type {number} */ value) => value * 2 }

/** `/api/stream` sends one part, and ends 20 ms later. @param {Request} request */
export function fetch(request) {
  const { pathname, searchParams } = new URL(request.url)
  if (pathname !== '/api/stream') return Response.json({ hello: searchParams.get('name') })
  /** @type {NodeJS.Timeout} */
  let timer
  return new Response(
    new ReadableStream({
      start(stream) {
        stream.enqueue(Buffer.from('first'))
        timer = setTimeout(() => stream.close(), 20)
      },
      cancel: () => clearTimeout(timer),
    }),
    { headers: { 'content-type': 'text/event-stream' } },
  )
}
