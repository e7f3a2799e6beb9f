/** Runs one job in a process of its own, so that no measurement inherits another's heap or sockets. `main.js` starts it. */
import { manyRooms, timers, webhooks } from './limits.js'
import { play } from './play.js'

/** The time that a job may take besides its measurements. */
const SETUP_SECONDS_MAX = 600

/** @param {{ figures: object } | { error: string }} result */
const finish = (result) => process.send?.(result, () => process.exit())

process.on('uncaughtException', (error) => finish({ error: error.message || String(error) }))
// Exiting ends the servers.
process.on('disconnect', () => process.exit(1))

/** @type {import('./options.js').Job} */
const job = JSON.parse(process.argv[2])
const limit = SETUP_SECONDS_MAX + 2 * job.seconds
setTimeout(() => finish({ error: `the measurement did not end within ${limit} s` }), limit * 1000)
finish({ figures: await { load: play, quiet: play, manyRooms, timers, webhooks }[job.kind](job) })
