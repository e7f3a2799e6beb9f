export * from './auth-client.js'
