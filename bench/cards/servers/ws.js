/** The tables on plain `ws`, in memory. Usage: node ws.js PORT */
import { WebSocketServer } from 'ws'
import { SEATS, dealt } from '../cards.js'

/** @type {Map<string, { counter: number, hands: number[][], players: import('ws').WebSocket[] }>} */
const tables = new Map()

new WebSocketServer({ host: '127.0.0.1', port: Number(process.argv[2]) }).on(
  'connection',
  (socket, { url = '' }) => {
    const query = new URLSearchParams(url.slice('/?'.length))
    const name = String(query.get('room'))
    const seat = Number(query.get('seat'))
    const table = tables.get(name) ?? { counter: 0, hands: SEATS.map(dealt), players: [] }
    tables.set(name, table)
    table.players.push(socket)
    const hand = table.hands[seat]
    socket.send(JSON.stringify(hand))
    socket.on('message', (text) => {
      if (table.counter % 4 !== seat) return
      const [slot, card] = JSON.parse(String(text))
      const update = [++table.counter, hand[slot]]
      hand[slot] = card
      const forOthers = JSON.stringify(update)
      for (const player of table.players)
        player.send(player === socket ? JSON.stringify([...update, slot, card]) : forOthers)
    })
  },
)
