// The rules of Crazy Eights, which the container and the page share.

export const SUITS = ['S', 'H', 'C', 'D'] as const
export const RANKS = ['A', '2', '3', '4', '5', '6', '7', '8', '9', '10', 'J', 'Q', 'K'] as const

export type Suit = (typeof SUITS)[number]
export type Rank = (typeof RANKS)[number]
export type Card = `${Rank}${Suit}`

export const DECK = SUITS.flatMap((suit) => RANKS.map((rank): Card => `${rank}${suit}`))
export const LOBBY = 'lobby'
export const SEATS_MAX = 5
export const NAME_LENGTH_MAX = 16

export const suitOf = (card: Card) => card.slice(-1) as Suit
export const rankOf = (card: Card) => card.slice(0, -1) as Rank
export const isEight = (card: Card) => rankOf(card) === '8'
export const isTableName = (name: string) => /^[a-z0-9-]{1,40}$/.test(name)
export const tableRoom = (name: string) => `table/${name}` as const

/** `suit` is the suit of `top`, or the suit that the player of an eight chose. */
export const fits = (card: Card, top: Card, suit: Suit) =>
  isEight(card) || suitOf(card) === suit || rankOf(card) === rankOf(top)

/** Returns the penalty for the cards that a player still holds at the end. */
export const penalty = (hand: Card[]) =>
  hand.reduce((sum, card) => sum + (isEight(card) ? 50 : Math.min(RANKS.indexOf(rankOf(card)) + 1, 10)), 0)

export const sorted = (cards: Card[]) => DECK.filter((card) => cards.includes(card))

export function shuffled(cards: Card[], random: () => number) {
  const rest = [...cards]
  return cards.map(() => rest.splice(Math.floor(random() * rest.length), 1)[0])
}
