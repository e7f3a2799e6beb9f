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

/**
 * Finds the model of the users, which an application may have renamed. Only that model has the field `emailVerified`.
 * The statement steps from one model to the next, so that it reads only a few entries of the index.
 */
const USER_MODEL = `coalesce((
  with recursive models(name) as (
    select min(model) from auth
    union all select (select min(model) from auth where model > name) from models where name is not null
  )
  select name from models where exists (select 1 from auth where model = name and field = 'emailVerified')
), 'user')`

/** @param {{name: string}} field */
const userField = ({ name }) =>
  `(select value ->> '$' from auth where model = account.model and id = account.id and field = '${name}') as ${quoted(name)}`

/**
 * The table `auth` has a row for each field of each record. No table can have this source's name.
 *
 * @type {Source}
 */
export const USERS = {
  name: '(users)',
  sql: `(select room, model, id, ${USER_FIELDS.map(userField).join(', ')} from auth as account where model = ${USER_MODEL} and field = 'id')`,
  columns: [
    ...USER_FIELDS,
    { name: 'id', type: 'text' },
    ROOM,
    { name: 'model', type: 'text', isHidden: true },
  ],
  keys: ['room', 'id'],
  path: ['records', '$model', '$id'],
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
