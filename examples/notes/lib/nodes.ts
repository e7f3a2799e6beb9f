/** The users' ports of the nodes. `npm run backend` starts three, from the port 4000 on. */
export const NODES = (process.env.NEXT_PUBLIC_CONFLUX_URLS ?? 'http://127.0.0.1:4000').split(',')

/** Matches the ids that this application gives to notes. */
export const NOTE_ID = /^[\da-f-]{36}$/
