// The container. The part of a room's name before the slash selects one of these kinds.
import { authKind } from 'conflux/better-auth/kind'
import * as poker from './poker.ts'

// The rooms of `auth` stay empty until you add accounts.
export const rooms = { poker, auth: authKind() }

// Gives the mutations and views the types of the rooms.
declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}
