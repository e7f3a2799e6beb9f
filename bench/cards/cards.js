/** The rules that the players and the servers in Node share. */

export const SEATS = [0, 1, 2, 3]

/** Returns the hand that a seat starts with. @param {number} seat */
export const dealt = (seat) => Array.from({ length: 13 }, (_, slot) => seat * 13 + slot)

/**
 * Returns the card that a table's `nth` move plays, counted from 0. The move replaces it with the next higher card, and
 * each of the 52 places has its turn once in 52 moves.
 *
 * @param {number} nth
 */
export const played = (nth) => ((nth % 4) * 13 + (nth % 13) + Math.floor(nth / 52)) % 52

/** Returns a seat's hand after a number of moves. @param {number} seat @param {number} moves */
export function handAfter(seat, moves) {
  const hand = dealt(seat)
  for (let nth = Math.max(0, moves - 52); nth < moves; nth++)
    if (nth % 4 === seat) hand[nth % 13] = (played(nth) + 1) % 52
  return hand
}
