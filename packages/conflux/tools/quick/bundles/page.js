export { connect } from 'conflux/client'
export { useConflux } from 'conflux/react'
