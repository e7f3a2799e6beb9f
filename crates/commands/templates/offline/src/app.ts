// The container. The part of a room's name before the slash selects one of these kinds.
import * as list from './list.ts'

export const rooms = { list }

// Gives the mutations and views the types of the rooms.
declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}
