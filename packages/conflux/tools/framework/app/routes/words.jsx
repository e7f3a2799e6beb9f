import { Suspense, useEffect, useState } from 'react'
import { Await, Form, redirect } from 'react-router'

/** `context.conflux` is the context of the server function. */
export async function loader({ context }) {
  return {
    words: await context.conflux.asOperator.state(),
    late: new Promise((resolve) => {
      setTimeout(resolve, 100, 'streamed')
    }),
  }
}

export async function action({ request, context }) {
  await context.conflux.asOperator.perform('append', [(await request.formData()).get('word')])
  return redirect('/', { headers: { 'set-cookie': 'posted=1' } })
}

export default function Words({ loaderData: { words, late } }) {
  const [isHydrated, setHydrated] = useState(false)
  useEffect(() => setHydrated(true), [])
  return (
    <Form method="post">
      <p>{words.join(' ')}</p>
      <Suspense fallback="waiting">
        <Await resolve={late}>{(text) => <i>{text}</i>}</Await>
      </Suspense>
      <input name="word" defaultValue="page" />
      <button disabled={!isHydrated}>Append</button>
    </Form>
  )
}
