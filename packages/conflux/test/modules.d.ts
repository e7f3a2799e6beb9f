// The types of better-auth import this module, which Node lacks.
declare module 'bun:sqlite' {
  export class Database {
    close(): void
  }
}
