import { RouterContextProvider, createRequestHandler } from 'react-router'
import * as build from './build/server/index.js'

const handle = createRequestHandler(build)

export const routes = { '/': {} }
export const fetch = (request, conflux) =>
  handle(request, Object.assign(new RouterContextProvider(), { conflux }))
