import { rankOf, suitOf } from '../rules.ts'
import type { Card, Suit } from '../rules.ts'

// U+FE0E asks for text, where a phone would draw an emoji.
export const SYMBOLS: Record<Suit, string> = { S: '♠\uFE0E', H: '♥\uFE0E', C: '♣\uFE0E', D: '♦\uFE0E' }
export const SUIT_NAMES: Record<Suit, string> = { S: 'spades', H: 'hearts', C: 'clubs', D: 'diamonds' }
const RANK_NAMES: Record<string, string> = { A: 'ace', J: 'jack', Q: 'queen', K: 'king' }

export const nameOf = (card: Card) =>
  `${RANK_NAMES[rankOf(card)] ?? rankOf(card)} of ${SUIT_NAMES[suitOf(card)]}`

export function Face({ card }: { card: Card }) {
  const rank = rankOf(card)
  const symbol = SYMBOLS[suitOf(card)]
  return (
    <span className="card" role="img" aria-label={nameOf(card)} data-suit={suitOf(card)} data-rank={rank}>
      <span className="corner">
        {rank}
        <br />
        {symbol}
      </span>
      <span className="pip">{symbol}</span>
      <span className="corner">
        {rank}
        <br />
        {symbol}
      </span>
    </span>
  )
}

export const Back = () => <span className="card back" />
