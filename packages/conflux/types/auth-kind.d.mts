export * from './auth-kind.js'
