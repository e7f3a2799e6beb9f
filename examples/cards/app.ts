// The whole server: the room `lobby`, and a room `table/NAME` for each table.

import * as lobby from './lobby.ts'
import { LOBBY, tableRoom } from './rules.ts'
import * as table from './table.ts'

export const rooms = { lobby, table }

/** Version 1 had one container for all rooms, and a table's room had only the table's name. */
export const sortRoom = (name: string) => (name === LOBBY ? name : tableRoom(name))
