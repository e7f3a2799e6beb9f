export * from './users-offline.js'
