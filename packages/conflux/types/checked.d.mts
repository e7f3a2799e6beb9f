export * from './checked.js'
