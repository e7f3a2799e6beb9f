// The types of better-auth import these modules, which Node 20 lacks.
declare module 'bun:sqlite' {
  export class Database {
    close(): void
  }
}
declare module 'node:sqlite' {
  export class DatabaseSync {
    close(): void
  }
}
