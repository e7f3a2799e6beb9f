import { createRequestHandler } from 'react-router'
import * as build from './build/server/index.js'

export const routes = { '/': {} }
export const fetch = createRequestHandler(build)
