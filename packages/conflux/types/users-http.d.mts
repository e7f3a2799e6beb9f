export * from './users-http.js'
