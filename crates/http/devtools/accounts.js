// The accounts of `conflux/better-auth` can have hundreds of rooms, so lists show the application's own rooms first.

export const ACCOUNT_KIND = 'auth'

/** Every name of an account's room sorts before this text, because `0` follows `/`. */
export const AFTER_ACCOUNTS = `${ACCOUNT_KIND}0`

/** @param {string | null} room */
export const isOfAccounts = (room) => room?.startsWith(`${ACCOUNT_KIND}/`) === true

/** Returns the kinds of room with that of the accounts last. @template {{name: string}} Kind @param {Kind[]} kinds */
export const withAccountsLast = (kinds) =>
  kinds.toSorted((a, b) => Number(a.name === ACCOUNT_KIND) - Number(b.name === ACCOUNT_KIND))
