/** The tables as Durable Objects, one for each table. `workerd` holds back messages until the writes before them are synced. */
// @ts-nocheck The types of Cloudflare's runtime conflict with those of Node.
import { DurableObject } from 'cloudflare:workers'
import { SEATS, dealt } from '../cards.js'

export class Table extends DurableObject {
  table = this.ctx.storage.kv.get('table') ?? { counter: 0, hands: SEATS.map(dealt) }

  /** @param {Request} request */
  fetch(request) {
    const seat = Number(new URL(request.url).searchParams.get('seat'))
    const [client, socket] = Object.values(new WebSocketPair())
    this.ctx.acceptWebSocket(socket)
    socket.serializeAttachment(seat)
    socket.send(JSON.stringify(this.table.hands[seat]))
    return new Response(null, { status: 101, webSocket: client })
  }

  /** @param {WebSocket} socket @param {string} text */
  webSocketMessage(socket, text) {
    const table = this.table
    const seat = socket.deserializeAttachment()
    if (table.counter % 4 !== seat) return
    const [slot, card] = JSON.parse(text)
    const update = [++table.counter, table.hands[seat][slot]]
    table.hands[seat][slot] = card
    this.ctx.storage.kv.put('table', table)
    const forOthers = JSON.stringify(update)
    for (const player of this.ctx.getWebSockets())
      player.send(player === socket ? JSON.stringify([...update, slot, card]) : forOthers)
  }
}

export default {
  /** @param {Request} request @param {{ TABLE: DurableObjectNamespace }} env */
  fetch(request, { TABLE }) {
    const room = new URL(request.url).searchParams.get('room')
    return room === null ? new Response('ready') : TABLE.getByName(room).fetch(request)
  },
}
