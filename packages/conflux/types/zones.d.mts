export * from './zones.js'
