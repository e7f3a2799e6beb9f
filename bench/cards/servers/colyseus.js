/** The tables and the cursors on Colyseus, in memory. Usage: node colyseus.js PORT */
import { Room, Server } from '@colyseus/core'
import { StateView, schema } from '@colyseus/schema'
import { WebSocketTransport } from '@colyseus/ws-transport'
import { dealt } from '../cards.js'

const Seat = schema({ hand: { array: 'number', view: true } })
const TableState = schema({ counter: 'number', top: 'number', seats: { map: Seat } })

class Table extends Room {
  onCreate() {
    this.state = new TableState({ counter: 0, top: 0 })
    // The default of one patch every 50 ms would limit a table to 20 moves a second.
    this.setPatchRate(null)
    this.onMessage('move', ({ userData }, [slot, card]) => {
      const { state } = this
      if (state.counter % 4 !== userData.seat) return
      state.top = userData.hand[slot]
      userData.hand[slot] = card
      state.counter += 1
      this.broadcastPatch()
    })
  }

  /** @param {import('@colyseus/core').Client} client @param {{ seat: number }} options */
  onJoin(client, { seat }) {
    const own = new Seat()
    own.hand.push(...dealt(seat))
    this.state.seats.set(`${seat}`, own)
    client.userData = { seat, hand: own.hand }
    client.view = new StateView()
    client.view.add(own)
    this.broadcastPatch()
  }
}

class Cursors extends Room {
  onCreate() {
    this.onMessage('cursor', ({ sessionId }, [x, y]) => this.broadcast('cursor', { id: sessionId, x, y }))
  }
}

const server = new Server({ greet: false, transport: new WebSocketTransport() })
server.define('table', Table)
server.define('cursors', Cursors)
await server.listen(Number(process.argv[2]), '127.0.0.1')
