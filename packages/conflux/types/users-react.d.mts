export * from './users-react.js'
