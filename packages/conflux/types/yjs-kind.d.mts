export * from './yjs-kind.js'
