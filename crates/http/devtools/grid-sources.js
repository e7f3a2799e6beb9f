// The tables and the saved statement that the grid can show.

import { quoted } from './grid-sql.js'

/**
 * @typedef {import('./grid-sql.js').Source} Source
 * @typedef {{name: string, from: string, columns: import('./grid-sql.js').Column[]}} DeclaredTable
 */

const ROOM = { name: 'room', type: 'text' }

/** The fields of a user that the grid shows. None of them is a secret. */
const USER_FIELDS = [
  { name: 'name', type: 'text' },
  { name: 'email', type: 'text' },
  { name: 'emailVerified', type: 'boolean' },
  { name: 'createdAt', type: 'text' },
]

/** @param {{name: string}} field */
const userField = ({ name }) =>
  `(select value ->> '$' from auth where model = 'user' and id = account.id and field = '${name}') as ${quoted(name)}`

/**
 * The table `auth` has a row for each field of each record. No table can have this source's name.
 *
 * @type {Source}
 */
export const USERS = {
  name: '(users)',
  sql: `(select room, id, ${USER_FIELDS.map(userField).join(', ')} from auth as account where model = 'user' and field = 'id')`,
  columns: [{ name: 'id', type: 'text' }, ...USER_FIELDS, ROOM],
  keys: ['room', 'id'],
  path: ['records', 'user', '$id'],
}

/**
 * Returns the source for a table. The accounts' table also has sessions and the hashes of passwords, so the users
 * take its place.
 *
 * @param {DeclaredTable} table
 * @returns {Source}
 */
export function sourceOf({ name, from, columns }) {
  if (name === 'auth' && from === 'records.$model.$id.$field') return USERS
  const path = from === '' ? [] : from.split('.')
  const keys = path.filter((part) => part.startsWith('$')).map((part) => part.slice(1))
  return { name, sql: quoted(name), columns: [ROOM, ...columns], keys: ['room', ...keys], path }
}

/**
 * Returns the room and the path of a row's entry. A container without rooms has the room `null`.
 *
 * @param {Source} source
 * @param {unknown[]} row
 */
export function placeOf({ columns, path }, row) {
  /** @param {string} key */
  function valueOf(key) {
    const value = row[columns.findIndex(({ name }) => name === key)]
    // `String` cannot write the raw value that stands for a large integer.
    return typeof value === 'string' ? value : JSON.stringify(value)
  }
  return {
    room: valueOf('room') || null,
    path: path.map((part) => (part.startsWith('$') ? valueOf(part.slice(1)) : part)),
  }
}
